// Package evermindcron lets several gocron schedulers share their jobs through Evermind.
//
// With a [Locker], each run of a job goes to the scheduler that asks first. With an [Elector], one
// scheduler runs all jobs until it fails.
package evermindcron

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/internal/bridge"
	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"
)

var (
	warn     = bridge.Warn.(func(*evermind.Client, string, error))
	conclude = bridge.Conclude.(func(*evermind.Lock, evermind.Outcome))
)

var errNoResponse = errors.New("the cluster did not respond in time")

// unreported is the outcome of a run for which gocron called no listener of [Locker.WithOutcomes].
var unreported = evermind.Outcome{Failed: true, Message: "the job panicked, or its own listener did not call RecordOutcome"}

// Locker is a [gocron.Locker]. It locks the job's name, and renews the lease while the job runs, also
// after the client is closed. It is safe for concurrent use.
type Locker struct {
	client  *evermind.Client
	minHold time.Duration
	options []evermind.Option
	running sync.Map // job name → *run
	locking sync.Map // job name → a channel that is closed when the job's Lock returns
	// The fencing token of each job's latest run, while that run may keep the lock closed.
	latest          sync.Map
	expectsOutcomes atomic.Bool
}

var _ gocron.Locker = (*Locker)(nil)

// NewLocker returns a Locker that keeps each lock for at least minHold, 1 s to 366 days, even if the job
// returns earlier or the process crashes. Otherwise a scheduler whose clock is behind would find the
// lock free, and run a short job again. Above 24 h, the API key needs the permission "long_lease".
//
// A tick runs at most once if the schedulers reach it within minHold/2 of each other. Choose minHold
// well below the job's interval: a tick is skipped while the lock is held.
//
// The options apply to every lock, for example [evermind.WithOwner] and [evermind.WithLease].
func NewLocker(client *evermind.Client, minHold time.Duration, options ...evermind.Option) (*Locker, error) {
	switch {
	case client == nil:
		return nil, fmt.Errorf("%w: a locker needs a client", evermind.ErrInvalid)
	case minHold < time.Second || minHold > 366*24*time.Hour:
		return nil, fmt.Errorf("%w: minHold must be 1 s to 366 days, not %v; use half the job's interval", evermind.ErrInvalid, minHold)
	}
	options = append(slices.Clip(options), evermind.WithMinHold(minHold), bridge.Scoped.(evermind.Option))
	return &Locker{client: client, minHold: minHold, options: options}, nil
}

// Lock acquires the lock of a job without waiting. It fails with [evermind.ErrNotAcquired] if the
// lock is held, and with [context.DeadlineExceeded] if the cluster has not responded within
// minHold/2. The client's Timeout applies too. After any error, gocron skips the run and calls the
// job's AfterLockError listener. Lock also logs a warning, unless another scheduler holds the lock.
func (l *Locker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	// A request that is retried for longer could succeed after another scheduler's run of this tick.
	ctx, cancel := context.WithTimeoutCause(ctx, l.minHold/2, errNoResponse)
	defer cancel()
	defer l.takeTurn(job)()
	lock, err := l.client.TryLock(ctx, job, l.options...)
	if err != nil {
		l.logSkip(job, err)
		return nil, err
	}
	r := &run{locker: l, job: job, lock: lock}
	l.running.Store(job, r)
	l.latest.Store(job, lock.Token())
	return r, nil
}

// takeTurn waits for the other calls of Lock for this job, and returns the function that ends the turn.
// Otherwise a refusal could overtake the grant that caused it, and look like another scheduler's run.
func (l *Locker) takeTurn(job string) func() {
	done := make(chan struct{})
	for {
		other, isTaken := l.locking.LoadOrStore(job, done)
		if !isTaken {
			return func() {
				l.locking.Delete(job)
				close(done)
			}
		}
		<-other.(chan struct{})
	}
}

// logSkip logs a refusal after which possibly no scheduler runs the tick.
func (l *Locker) logSkip(job string, err error) {
	message := fmt.Sprintf("skipped a run of the job %q", job)
	refusal, ok := errors.AsType[*evermind.Error](err)
	if !ok || !errors.Is(err, evermind.ErrNotAcquired) || refusal.Freeze != nil {
		warn(l.client, message, err)
	} else if token, _ := l.latest.Load(job); refusal.Holder != nil && token == refusal.Holder.Token {
		// gocron names a job after its function, and tells a locker only the name.
		warn(l.client, message+", because an earlier run of this scheduler keeps the lock; "+
			"hint: give each job its own name with gocron.WithName, and an interval above its duration and minHold", err)
	}
}

// Held returns the lock of a job that runs in this process, or nil. gocron does not stop a job whose
// lock is lost, so call Held at the start of the job, and use the lock's Context and Token.
func (l *Locker) Held(job string) *evermind.Lock {
	if r, ok := l.running.Load(job); ok {
		return r.(*run).lock
	}
	return nil
}

// WithOutcomes returns a job option that records in the lock's history whether each run returned an
// error, which gocron does not tell a locker. It sets the listeners AfterJobRuns and
// AfterJobRunsWithError. A job has only one of each, so your own must call [Locker.RecordOutcome].
//
// Pass the option to [gocron.WithGlobalJobOptions]. Each run of this Locker that reports no outcome
// is then a failure, because gocron calls neither listener after a panic that it does not recover.
func (l *Locker) WithOutcomes() gocron.JobOption {
	l.expectsOutcomes.Store(true)
	return gocron.WithEventListeners(
		gocron.AfterJobRuns(func(_ uuid.UUID, job string) { l.RecordOutcome(job, nil) }),
		gocron.AfterJobRunsWithError(func(_ uuid.UUID, job string, err error) { l.RecordOutcome(job, err) }),
	)
}

// RecordOutcome makes the release of a running job record [evermind.OutcomeOf] its error. A run whose
// lock was lost has failed. A failure from [evermind.Lock.SetOutcome] is kept.
func (l *Locker) RecordOutcome(job string, err error) {
	if value, ok := l.running.Load(job); ok {
		r := value.(*run)
		if err == nil {
			err = context.Cause(r.lock.Context())
		}
		conclude(r.lock, evermind.OutcomeOf(err))
		r.hasOutcome.Store(true)
	}
}

// A run is one execution of a job.
type run struct {
	locker     *Locker
	job        string
	lock       *evermind.Lock
	hasOutcome atomic.Bool
}

// Unlock returns at once: the cluster keeps the lock for the rest of the minimum hold time.
func (r *run) Unlock(ctx context.Context) error {
	// If this lock was lost, a later run may have replaced it.
	r.locker.running.CompareAndDelete(r.job, r)
	time.AfterFunc(r.locker.minHold, func() { r.locker.latest.CompareAndDelete(r.job, r.lock.Token()) })
	if r.locker.expectsOutcomes.Load() && !r.hasOutcome.Load() {
		conclude(r.lock, unreported)
	}
	return r.lock.Unlock(ctx)
}
