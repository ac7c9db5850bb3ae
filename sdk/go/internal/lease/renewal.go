package lease

import (
	"context"
	"time"

	"evermind.sh/evermind/internal/clock"
)

const (
	// The bounds of the time between two unanswered attempts of a renewal.
	attemptIntervalMin = 100 * time.Millisecond
	attemptIntervalMax = 2 * time.Second
	// The time before the deadline in which a slow handshake no longer delays the next attempt.
	reserve = 10 * time.Second
)

// Pace spaces the attempts of a renewal.
type Pace struct {
	// Interval is the time between two unanswered attempts.
	Interval time.Duration
	// Patience is the time from the start for which an attempt with a slow handshake is awaited.
	Patience time.Duration
}

// Renewal is a renewal in progress.
type Renewal struct {
	// Wait returns the confirmed lease. An error is final: the lease or the renewal's context has ended.
	Wait func() (Confirmation, error)
	// Describe returns the last behaviour of each endpoint, or "" if no attempt has been made.
	Describe func() string
}

// Confirmation is the result of a renewal.
type Confirmation struct {
	// Sent is the moment before the answered request was sent.
	Sent      clock.Moment
	ExpiresIn time.Duration
	// ReachesMaxHold is true if the maximum hold time ends after ExpiresIn.
	ReachesMaxHold bool
}

// AttemptInterval returns the time between two unanswered attempts to renew a lease. Three attempts
// fit into the two thirds of the lease that a punctual renewal has.
func AttemptInterval(lease time.Duration) time.Duration {
	return min(max(lease*2/3/3, attemptIntervalMin), attemptIntervalMax)
}

// task is the goroutine of a renewal.
type task struct {
	cancel   context.CancelFunc
	done     chan struct{}
	describe func() string // Nil until the goroutine has started the renewal.
}

// renew starts a renewal, which replaces the one in progress.
func (k *Keeper) renew() {
	if k.renewal != nil {
		k.renewal.cancel()
	}
	interval := AttemptInterval(k.Lease)
	if k.doubted != 0 { // After a sleep, the first attempt probably gets a dead connection.
		interval = min(interval, doubtMax/3)
	}
	pace := Pace{Interval: interval, Patience: k.deadline.Left() - reserve}
	ctx, cancel := context.WithCancel(context.Background())
	this := &task{cancel: cancel, done: make(chan struct{})}
	k.renewal = this
	k.Tasks.Go(func() {
		defer close(this.done)
		defer cancel()
		k.await(this, k.Renew(ctx, pace))
	})
}

// await applies the outcome of a renewal. The caller does not hold the mutex.
func (k *Keeper) await(this *task, renewal Renewal) {
	k.mu.Lock()
	this.describe = renewal.Describe
	k.mu.Unlock()
	confirmed, err := renewal.Wait()
	k.mu.Lock()
	switch {
	case k.stopped || k.renewal != this:
	case err != nil:
		k.stop()
		defer k.Expired(err)
	case clock.Mono() < k.deadline.Mono: // An expiry is final, even if no timer has seen it.
		k.renewal = nil
		k.confirmed = &confirmed
		k.deadline = confirmed.Sent.Deadline(min(confirmed.ExpiresIn, TrustMax))
		k.renewAt = confirmed.Sent.Add(k.Lease / 3)
		if k.Lease > TrustMax {
			k.renewAt = confirmed.Sent.Add(confirmInterval)
		}
	}
	k.mu.Unlock()
	k.Check()
}
