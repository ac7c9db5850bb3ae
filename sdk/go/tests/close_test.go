package tests

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"evermind.sh/evermind"
)

func TestCloseEndsCallsAndGoroutines(t *testing.T) {
	before := goleak.IgnoreCurrent()
	client, other := connectTwice(t)
	must(other.Acquire(ctx, "busy", long))
	session := must(client.NewSession(ctx, time.Hour))
	running := make(chan struct{})
	work := func(ctx context.Context, _ *evermind.Lock) error {
		running <- struct{}{}
		<-ctx.Done()
		return nil
	}
	calls := []<-chan error{
		background(func() error { return client.Do(ctx, "leased", work, long) }),
		background(func() error { return session.Do(ctx, "in session", work) }),
		background(func() error { return errorOf(client.Campaign(ctx, "busy", "ann")) }),
		background(func() (err error) {
			for _, err = range client.Observe(ctx, "busy") {
			}
			return err
		}),
	}
	<-running
	<-running
	awaitWaiter(t, other, "busy")

	client.Close()
	for _, call := range calls {
		expect(t, <-call, evermind.ErrClosed)
	}
	expect(t, errorOf(client.Lock(ctx, "k")), evermind.ErrClosed)
	expect(t, errorOf(client.Get(ctx, "k")), evermind.ErrClosed)
	awaitFree(t, other, "leased")
	awaitFree(t, other, "in session")
	other.Close()
	goleak.VerifyNone(t, before)
}

// loggingTo sends each line of the client's log to lines.
func loggingTo(lines chan<- string) func(*evermind.Config) {
	return func(config *evermind.Config) {
		options := &slog.HandlerOptions{Level: slog.LevelWarn}
		config.Logger = slog.New(slog.NewTextHandler(writerFunc(func(line string) { lines <- line }), options))
	}
}

func TestCloseReleasesNoLockThatIsInUse(t *testing.T) {
	t.Parallel()
	warnings := make(chan string, 10)
	client, other := connectTwice(t, within(3*time.Second), loggingTo(warnings))
	session := must(client.NewSession(ctx, time.Hour))
	locks := []*evermind.Lock{
		must(client.Lock(ctx, "leased", long)), must(session.Lock(ctx, "in-session")),
		must(client.Campaign(ctx, "election", "ann", long)),
	}
	scoped, ending := make(chan *evermind.Lock), make(chan struct{})
	defer close(ending)
	go client.Do(ctx, "scoped", func(_ context.Context, lock *evermind.Lock) error {
		scoped <- lock
		<-ending
		return nil
	}, long)
	locks = append(locks, <-scoped)
	// The locks in use must not keep these two from being released.
	unlocked := must(session.Lock(ctx, "unlocked"))
	context.AfterFunc(unlocked.Context(), func() { unlocked.Unlock(ctx) })
	idle := must(client.NewSession(ctx, time.Hour))
	expect(t, must(idle.Lock(ctx, "delayed")).UnlockAfter(ctx, time.Hour), nil)

	client.Close()
	// A session that is collected before Close gets a warning of its own.
	runtime.KeepAlive(session)
	runtime.KeepAlive(idle)
	awaitFree(t, other, "unlocked")
	awaitFree(t, other, "delayed")
	lines := make([]string, len(warnings))
	for i := range lines {
		lines[i] = <-warnings
	}
	if len(lines) != 2 || !strings.Contains(lines[0], "[scoped]") ||
		!strings.Contains(lines[1], "[election in-session leased]") {
		t.Errorf("one warning must name the locks that are renewed, and one the locks that are left: %q", lines)
	}
	for _, lock := range locks {
		expect(t, context.Cause(lock.Context()), evermind.ErrLockLost)
		expect(t, errorOf(other.Get(ctx, lock.Key())), nil)
		expect(t, lock.Unlock(ctx), evermind.ErrLockLost)
	}
}

func TestFunctionKeepsItsLockAfterClose(t *testing.T) {
	before := goleak.IgnoreCurrent()
	const lease = 5 * time.Second
	client, other := connectTwice(t, within(3*time.Second))
	session, closedSession := must(client.NewSession(ctx, lease)), must(client.NewSession(ctx, lease))
	running, ending := make(chan struct{}), make(chan struct{})
	end := sync.OnceFunc(func() { close(ending) })
	defer end()
	work := func(context.Context, *evermind.Lock) error {
		running <- struct{}{}
		<-ending
		return nil
	}
	calls := map[string]<-chan error{
		"leased":         background(func() error { return client.Do(ctx, "leased", work, evermind.WithLease(lease)) }),
		"session":        background(func() error { return session.Do(ctx, "session", work) }),
		"closed session": background(func() error { return closedSession.Do(ctx, "closed session", work) }),
	}
	for range calls {
		<-running
	}
	must(client.Lock(ctx, "handle", evermind.WithLease(lease)))
	expect(t, closedSession.Close(ctx), nil)
	client.Close()
	// Without renewals, every lock would expire before this grant.
	must(other.Acquire(ctx, "timer", evermind.WithLease(lease)))
	awaitFree(t, other, "timer")
	expect(t, errorOf(other.Get(ctx, "handle")), evermind.ErrNotFound)
	for key := range calls {
		expect(t, errorOf(other.Get(ctx, key)), nil)
	}
	end()
	expect(t, <-calls["leased"], evermind.ErrClosed)
	expect(t, errorOf(other.Get(ctx, "leased")), evermind.ErrNotFound)
	awaitFree(t, other, "session")
	awaitFree(t, other, "closed session")
	other.Close()
	goleak.VerifyNone(t, before)
}

func TestCloseEndsWhenTheHolderHasClosedItsSession(t *testing.T) {
	warnings := make(chan string, 10)
	client, other := connectTwice(t, loggingTo(warnings))
	session := must(client.NewSession(ctx, time.Hour))
	must(session.Lock(ctx, "k"))
	context.AfterFunc(session.Context(), func() { session.Close(ctx) })
	began := time.Now()
	client.Close()
	if took := time.Since(began); took >= testTimeout || len(warnings) > 0 {
		t.Errorf("closing took %v, with %d warnings", took, len(warnings))
	}
	expect(t, errorOf(other.Get(ctx, "k")), evermind.ErrNotFound)
}

func TestSessionIsClosedDespiteACancelledContext(t *testing.T) {
	client := connect(t)
	cancelled, cancel := context.WithCancel(ctx)
	session := must(client.NewSession(cancelled, time.Hour))
	cancel()
	must(session.Lock(ctx, "k"))
	expect(t, session.Close(cancelled), context.Canceled)
	awaitFree(t, client, "k")
	expect(t, errorOf(session.Lock(ctx, "k")), evermind.ErrLockLost)
}

func TestSessionIsClosedOnlyAfterItsFunctions(t *testing.T) {
	t.Parallel()
	client, other := connectTwice(t)
	session := must(client.NewSession(ctx, time.Hour))
	running, ending := make(chan *evermind.Lock), make(chan struct{})
	result := background(func() error {
		return session.Do(ctx, "k", func(_ context.Context, lock *evermind.Lock) error {
			running <- lock
			<-ending
			return nil
		})
	})
	lock := <-running
	closeErr, readErr := session.Close(ctx), errorOf(other.Get(ctx, "k"))
	close(ending)
	expect(t, readErr, nil)
	expect(t, closeErr, nil)
	expect(t, context.Cause(lock.Context()), evermind.ErrLockLost)
	expect(t, <-result, evermind.ErrLockLost)
	awaitFree(t, other, "k")
}

func TestCloseOfASessionMayBeDeferred(t *testing.T) {
	t.Parallel()
	client := connect(t, through(t, func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if r.URL.Path != "/v1/sessions/close" {
			forward.ServeHTTP(w, r)
			return
		}
		w.WriteHeader(http.StatusAccepted)
		io.WriteString(w, `{"closedFor":5000}`)
	}))
	expect(t, must(client.NewSession(ctx, time.Minute)).Close(ctx), nil)
}
