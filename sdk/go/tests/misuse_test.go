package tests

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"evermind.sh/evermind"
)

func TestHalfWrittenAPIKeyIsIgnored(t *testing.T) {
	key, path := server.Config.APIKey, filepath.Join(t.TempDir(), "key")
	expect(t, os.WriteFile(path, []byte(key), 0o600), nil)
	fromFile := func(config *evermind.Config) { config.APIKey, config.APIKeyFile = "", path }
	client := connect(t, fromFile, servedBy(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+key {
			t.Error("the key has changed")
		}
		w.WriteHeader(http.StatusUnauthorized) // The client reads the file again.
	}))
	expect(t, os.WriteFile(path, []byte(key[:30]), 0o600), nil)
	expect(t, errorOf(client.Get(ctx, "k")), evermind.ErrUnauthorized)
}

func TestAPIKeyAsAPathIsNotPrinted(t *testing.T) {
	_, err := evermind.New(evermind.Config{APIKeyFile: server.Config.APIKey})
	if err == nil || strings.Contains(err.Error(), server.Config.APIKey) {
		t.Errorf("got %v", err)
	}
}
