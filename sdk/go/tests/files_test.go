package tests

import (
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"evermind.sh/evermind"
)

// validFiles sets each variable that names a file, and returns the paths by variable.
func validFiles(t *testing.T) map[string]string {
	port, ca := secureNode(t)
	t.Setenv("EVERMIND_BASE_URL", fmt.Sprintf("HTTPS://127.0.0.1:%s, https://127.0.0.1:%[1]s,", port))
	t.Setenv("EVERMIND_API_KEY", "")
	paths := map[string]string{}
	for _, name := range []string{"EVERMIND_API_KEY_FILE", "EVERMIND_CA_FILE", "EVERMIND_CERT_FILE", "EVERMIND_KEY_FILE"} {
		paths[name] = filepath.Join(t.TempDir(), "file")
		// A file of variables with CRLF leaves the CR in each value.
		t.Setenv(name, paths[name]+"\r")
	}
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	expect(t, os.WriteFile(paths["EVERMIND_API_KEY_FILE"], []byte("key\n"), 0o600), nil)
	expect(t, os.WriteFile(paths["EVERMIND_CA_FILE"], ca, 0o600), nil)
	writeCertificate(t, paths["EVERMIND_CERT_FILE"], 1, key)
	writePEM(t, paths["EVERMIND_KEY_FILE"], "PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key)))
	return paths
}

func TestFilesMayHaveMarksCRLFAndIndentation(t *testing.T) {
	for _, style := range []struct{ start, lineBreak string }{{"\uFEFF", "\r\n"}, {"  ", "\n\t"}} {
		for name, path := range validFiles(t) {
			text := style.start + strings.ReplaceAll(string(must(os.ReadFile(path))), "\n", style.lineBreak)
			if name == "EVERMIND_CA_FILE" {
				text = string(otherCA()) + text
			}
			expect(t, os.WriteFile(path, []byte(text), 0o600), nil)
		}
		client, err := evermind.New(evermind.Config{})
		if err != nil {
			t.Fatal(err)
		}
		expect(t, errorOf(client.Get(ctx, "k")), evermind.ErrNotFound)
		expect(t, client.Close(), nil)
	}
}

func TestWrongFileIsExplainedWithoutItsPath(t *testing.T) {
	utf16 := filepath.Join(t.TempDir(), "file")
	expect(t, os.WriteFile(utf16, []byte("\xff\xfek\x00"), 0o600), nil)
	causes := map[string]string{"chosen-by-an-operator": "no such file", "/dev/zero": "larger than 4 MiB", utf16: "UTF-16"}
	for name, valid := range validFiles(t) {
		for path, cause := range causes {
			t.Setenv(name, path)
			err := errorOf(evermind.New(evermind.Config{}))
			text := fmt.Sprint(err)
			if !strings.Contains(text, name) || !strings.Contains(text, cause) || strings.Contains(text, path) ||
				errors.As(err, new(*fs.PathError)) {
				t.Errorf("%s=%s gave %v", name, path, err)
			}
		}
		t.Setenv(name, valid)
	}
}
