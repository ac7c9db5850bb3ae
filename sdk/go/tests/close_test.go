package tests

import (
	"context"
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

func TestCloseReleasesNoLockThatIsInUse(t *testing.T) {
	t.Parallel()
	client, other := connectTwice(t)
	session := must(client.NewSession(ctx, time.Hour))
	locks := []*evermind.Lock{must(client.Lock(ctx, "leased", long)), must(session.Lock(ctx, "in session"))}
	client.Close()
	for _, lock := range locks {
		expect(t, context.Cause(lock.Context()), evermind.ErrLockLost)
		expect(t, errorOf(other.Get(ctx, lock.Key())), nil)
		expect(t, lock.Unlock(ctx), evermind.ErrLockLost)
	}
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
