package evermindcron

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/internal/bridge"
	"github.com/go-co-op/gocron/v2"
)

// electTimeout bounds IsLeader. It outlasts a failover of the Evermind cluster.
const electTimeout = 5 * time.Second

// Elector is a [gocron.Elector]. The first scheduler with a job to run becomes the leader, and
// renews its lease until it is closed. If it fails, ticks are skipped until the lease has expired.
//
// A tick at the moment of a handover can run on both leaders if their clocks differ. Use a [Locker]
// if that is not acceptable. An Elector is safe for concurrent use.
type Elector struct {
	client  *evermind.Client
	key     string
	options []evermind.Option
	lock    atomic.Pointer[evermind.Lock]

	// turn is a mutex that a context can interrupt. Without it, jobs that are due together would
	// compete for the lock, and all but one would be skipped.
	turn     chan struct{}
	isClosed bool // guarded by turn
}

var _ gocron.Elector = (*Elector)(nil)

// NewElector returns a candidate in the election named key. It sends no request. The options apply
// to the leader's lock, for example [evermind.WithLease] (default 30 s) and [evermind.WithOwner].
func NewElector(client *evermind.Client, key string, options ...evermind.Option) (*Elector, error) {
	if client == nil || key == "" {
		return nil, fmt.Errorf("%w: an election needs a client and a key", evermind.ErrInvalid)
	}
	options = append(slices.Clip(options), bridge.Candidate.(evermind.Option))
	return &Elector{client: client, key: key, options: options, turn: make(chan struct{}, 1)}, nil
}

// IsLeader returns nil if this candidate is the leader, or becomes it now. It fails with
// [evermind.ErrNotAcquired] if there is another leader, and with [evermind.ErrClosed] after
// [Elector.Close]. A leader sends no request; any other candidate returns within 5 s.
//
// gocron discards the error, so IsLeader logs it as a warning, unless there is another leader.
func (e *Elector) IsLeader(ctx context.Context) error {
	err := e.elect(ctx)
	if err != nil && !hasLeader(err) {
		warn(e.client, fmt.Sprintf("skipped a run, because the election %q has failed", e.key), err)
	}
	return err
}

// hasLeader returns true for a refusal that needs no warning. A leader from before a freeze still
// runs the jobs.
func hasLeader(err error) bool {
	refusal, ok := errors.AsType[*evermind.Error](err)
	if !ok || !errors.Is(err, evermind.ErrNotAcquired) {
		return false
	}
	return refusal.Freeze == nil || refusal.Holder != nil && !refusal.Holder.Released
}

func (e *Elector) elect(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, electTimeout, errNoResponse)
	defer cancel()
	select {
	case e.turn <- struct{}{}:
		defer func() { <-e.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if e.isClosed {
		return evermind.ErrClosed
	}
	if lock := e.lock.Load(); lock != nil && lock.Remaining() > 0 {
		return nil
	}
	lock, err := e.client.TryLock(ctx, e.key, e.options...)
	if err != nil {
		return err
	}
	e.lock.Store(lock)
	return nil
}

// Held returns the lock of this candidate's latest term, or nil if it has never been the leader.
// gocron does not stop the jobs of a deposed leader, so call Held at the start of a job, and use the
// lock's Context and Token.
func (e *Elector) Held() *evermind.Lock { return e.lock.Load() }

// Shutdown shuts the scheduler down, and then resigns, so that another scheduler runs the next tick.
// If a job outlasts gocron's stop timeout, it returns gocron's error, and acts like [Elector.Close].
func (e *Elector) Shutdown(ctx context.Context, scheduler gocron.Scheduler) error {
	err := scheduler.Shutdown()
	return errors.Join(err, e.close(ctx, err == nil))
}

// Close withdraws the candidate, and cancels the context of its lock. gocron does not tell an elector
// when a job has ended, so the election stays closed for the rest of the lease. [Elector.Shutdown]
// hands over at once. Close first waits up to 5 s for calls of IsLeader.
func (e *Elector) Close(ctx context.Context) error { return e.close(ctx, false) }

func (e *Elector) close(ctx context.Context, haveJobsEnded bool) error {
	e.turn <- struct{}{}
	defer func() { <-e.turn }()
	e.isClosed = true
	lock := e.lock.Load()
	switch {
	case lock == nil || lock.Context().Err() != nil:
		return nil
	case haveJobsEnded:
		return lock.Unlock(ctx)
	}
	return lock.UnlockAfter(ctx, lock.Remaining())
}
