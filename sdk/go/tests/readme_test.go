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

func blocks(language string) (found []string) {
	pattern := regexp.MustCompile("(?s)```" + language + "\n(.*?)```")
	for _, match := range pattern.FindAllSubmatch(must(os.ReadFile("../README.md")), -1) {
		found = append(found, string(match[1]))
	}
	return found
}

func TestReadmeLeadsFromAnEmptyProjectToALock(t *testing.T) {
	program := blocks("go")[0]
	_, body, _ := strings.Cut(program, "func main() {\n")
	if lines := strings.Count(body, "\n") - 1; lines > 10 {
		t.Errorf("main has %d lines", lines)
	}
	// -race reuses the packages that were compiled for this test.
	shell := exec.Command("sh", "-ec", blocks("sh")[0]+"go run -race .\ngo list -m all")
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
	tested := words(string(must(os.ReadFile("../example_test.go"))) + string(must(os.ReadFile("readme_test.go"))))
	for _, snippet := range blocks("go")[1:] {
		if !strings.Contains(tested, words(snippet)) {
			t.Errorf("not in example_test.go:\n%s", snippet)
		}
	}
}

func TestFixtureIgnoresTheUsersVariables(t *testing.T) {
	t.Setenv("EVERMIND_DATA_DIR", "/dev/null/data")
	t.Setenv("EVERMIND_API_KEY", "another")
	client := evermindtest.Start(t).Client(t)
	must(client.Acquire(ctx, "k"))
}

func TestFixtureExplainsAMissingServer(t *testing.T) {
	t.Setenv("EVERMIND_BIN", filepath.Join(t.TempDir(), "missing"))
	if err := errorOf(evermindtest.Launch()); err == nil || !strings.Contains(err.Error(), "hint: ") {
		t.Fatalf("got %v", err)
	}
}
