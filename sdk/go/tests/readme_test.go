package tests

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"evermind.sh/evermind/evermindtest"
)

const readme = "../README.md"

func blocks(page, language string) (found []string) {
	pattern := regexp.MustCompile("(?s)```" + language + "\n(.*?)```")
	for _, match := range pattern.FindAllSubmatch(must(os.ReadFile(page)), -1) {
		found = append(found, string(match[1]))
	}
	return found
}

func TestReadmeLeadsFromAnEmptyProjectToALock(t *testing.T) {
	program := blocks(readme, "go")[0]
	_, body, _ := strings.Cut(program, "func main() {\n")
	if lines := strings.Count(body, "\n") - 1; lines > 10 {
		t.Errorf("main has %d lines", lines)
	}
	install := "go mod init example.com/first\ngo mod edit -replace evermind.sh/evermind=\"$EVERMIND/sdk/go\"\ngo mod tidy\n"
	// -race reuses the packages that were compiled for this test.
	shell := exec.Command("sh", "-ec", install+"go run -race .\ngo list -m all")
	shell.Dir = t.TempDir()
	shell.Env = append(append(os.Environ(), server.Env()...), "EVERMIND="+must(filepath.Abs("../../..")))
	expect(t, os.WriteFile(filepath.Join(shell.Dir, "main.go"), []byte(program), 0o600), nil)
	output, err := shell.CombinedOutput()
	want := `fencing token \d+\n.*finished with error <nil>\nexample.com/first\nevermind.sh/evermind .*\n$`
	if err != nil || !regexp.MustCompile(want).Match(output) {
		t.Fatalf("%v\n%s", err, output)
	}
}

func TestReadmeSnippetsAreFromTestedCode(t *testing.T) {
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	files := append(must(filepath.Glob("../integrations/*/example_test.go")), "../example_test.go", "readme_test.go")
	var tested string
	for _, file := range files {
		tested += words(string(must(os.ReadFile(file))))
	}
	snippets := blocks(readme, "go")[1:]
	for _, page := range must(filepath.Glob(filepath.Join("..", "integrations", "*", "README.md"))) {
		snippets = append(snippets, blocks(page, "go")...)
	}
	for _, snippet := range snippets {
		if !strings.Contains(tested, words(snippet)) {
			t.Errorf("not in an example_test.go:\n%s", snippet)
		}
	}
}

func TestFixtureServesAClient(t *testing.T) {
	client := evermindtest.Start(t).Client(t)
	must(client.Acquire(ctx, "k"))
}

func TestFixtureHidesTheUsersSettings(t *testing.T) {
	script := filepath.Join(t.TempDir(), "evermind")
	text := "#!/bin/sh\necho \"<$EVERMIND_API_KEY> $XDG_CONFIG_HOME $XDG_RUNTIME_DIR\" >&2\n"
	expect(t, os.WriteFile(script, []byte(text), 0o700), nil)
	t.Setenv("EVERMIND_BIN", script)
	for _, name := range []string{"EVERMIND_API_KEY", "XDG_CONFIG_HOME", "XDG_RUNTIME_DIR"} {
		t.Setenv(name, "of-the-user")
	}
	// The error has the standard error of the command.
	err := errorOf(evermindtest.Launch())
	if err == nil || !strings.Contains(err.Error(), "<>") || strings.Contains(err.Error(), "of-the-user") {
		t.Fatalf("got %v", err)
	}
}

func TestFixtureExplainsAMissingServer(t *testing.T) {
	t.Setenv("EVERMIND_BIN", filepath.Join(t.TempDir(), "missing"))
	if err := errorOf(evermindtest.Launch()); err == nil || !strings.Contains(err.Error(), "hint: ") {
		t.Fatalf("got %v", err)
	}
}
