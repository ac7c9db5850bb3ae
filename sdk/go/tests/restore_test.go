package tests

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestReleaseBlamesARestoreOnlyIfTheLockWasNotRenewedSince(t *testing.T) {
	for _, isInBackup := range []bool{false, true} {
		var isRestored atomic.Bool
		client := connect(t, servedBy(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Evermind-Cluster", "old/1")
			if isRestored.Load() {
				w.Header().Set("Evermind-Cluster", "new/100")
				w.Header().Set("Evermind-Ancestors", "old")
			}
			if r.URL.Path == "/lock/release" {
				http.Error(w, `{"code":"lock_not_found","message":"it has expired"}`, http.StatusNotFound)
				return
			}
			io.WriteString(w, `{"acquired":true,"fencingToken":1,"expiresIn":3600000,"waited":0}`)
		}))
		lock := must(client.Lock(ctx, "k", long))
		isRestored.Store(true)
		if isInBackup {
			wallOffset.Add(int64(30 * time.Minute))
			eventually(t, "the lock is renewed", func() bool { return lock.Remaining() > 45*time.Minute })
		}
		if message := fmt.Sprint(lock.Unlock(ctx)); strings.Contains(message, "restored") == isInBackup {
			t.Errorf("in the backup: %v, got %s", isInBackup, message)
		}
	}
}
