package tests

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"testing"

	"evermind.sh/evermind"
)

func doNothing(context.Context, *evermind.Lock) error { return nil }

// The leader accepts a release and fails. Its repetition arrives only after the next acquire.
func TestTryOfAnyKeyOutlastsItsOwnAcceptedRelease(t *testing.T) {
	t.Parallel()
	var acquires atomic.Int64
	refused, refuse := context.WithTimeout(ctx, testTimeout)
	defer refuse()
	client := connect(t, through(t, func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		switch {
		case r.URL.Path == "/lock/release" && r.Header.Get("Prefer") == "respond-async":
			w.Header().Set("Preference-Applied", "respond-async")
			w.WriteHeader(http.StatusAccepted)
			io.WriteString(w, `{"code":"outcome_unknown","status":504}`)
			return
		case r.URL.Path == "/lock/release":
			<-refused.Done()
		case r.URL.Path == "/lock/acquire" && acquires.Add(1) == 2:
			defer refuse()
		}
		forward.ServeHTTP(w, r)
	}))
	expect(t, client.Do(ctx, "a", doNothing, long, evermind.WithKeys("b")), nil)
	expect(t, errorOf(client.Acquire(ctx, "b", evermind.WithWait(0))), nil)
	expect(t, refused.Err(), context.Canceled)
}

func TestUnlockInsideDoWaitsForTheCommit(t *testing.T) {
	t.Parallel()
	client := connect(t, through(t, func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if r.URL.Path == "/lock/release" && r.Header.Get("Prefer") != "" {
			t.Errorf("%s asks for an acceptance", r.URL.Path)
		}
		forward.ServeHTTP(w, r)
	}))
	unlock := func(ctx context.Context, lock *evermind.Lock) error { return lock.Unlock(ctx) }
	expect(t, client.Do(ctx, "k", unlock, long), nil)
}
