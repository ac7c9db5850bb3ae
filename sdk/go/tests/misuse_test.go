package tests

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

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

func TestWatcherPausesWithoutProgress(t *testing.T) {
	t.Parallel()
	var polls atomic.Int64
	client := connect(t, servedBy(func(w http.ResponseWriter, _ *http.Request) {
		if polls.Add(1) > 3 {
			w.WriteHeader(http.StatusForbidden)
		}
		io.WriteString(w, `{"cursor":"same"}`)
	}))
	start := time.Now()
	for range client.Watch(ctx, evermind.WatchOptions{}) {
		if took := time.Since(start); took < 200*time.Millisecond {
			t.Errorf("two polls without progress took %v", took)
		}
	}
}

func TestLossNamesALeaseThatIsTooShort(t *testing.T) {
	client := connect(t, servedBy(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"acquired":true,"released":true,"fencingToken":1,"expiresIn":0,"waited":0}`)
	}))
	_, err := client.Lock(ctx, "k", evermind.WithLease(30*time.Millisecond))
	if err == nil || !strings.Contains(err.Error(), "lease is only 30 ms") {
		t.Errorf("got %v", err)
	}
}
