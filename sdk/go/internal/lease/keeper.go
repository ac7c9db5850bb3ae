// Package lease renews the lease of a lock or a session, and detects its expiry without a network.
package lease

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"evermind.sh/evermind/internal/clock"
	"evermind.sh/evermind/internal/tasks"
)

// TrustMax is the longest time for which a response is trusted. The hold-off after a restore covers no
// longer lease.
const TrustMax = 24 * time.Hour

const (
	// The interval at which a longer lease is confirmed, so that its holder learns of a forced release.
	confirmInterval = time.Minute
	// Renewals start at multiples of this time, or of 1 % of the lease, so that they share batches.
	gridMax = 100 * time.Millisecond
	// The delay after a failed renewal.
	renewAgain = 500 * time.Millisecond
	// The time in which the cluster must confirm a lease that has expired on the wall clock only.
	doubtMax = time.Second
)

// Keeper watches one deadline. It has a goroutine only during a renewal.
type Keeper struct {
	// Period is the length of the lease.
	Period time.Duration
	// Renew renews the lease by the monotonic time due, and returns the new deadline. It is nil if the
	// deadline is fixed.
	Renew func(ctx context.Context, due time.Duration) (clock.Moment, error)
	// Expired is called at most once, when the deadline has passed. It must not block.
	Expired func(cause error)
	// Tasks runs the renewals.
	Tasks *tasks.Group

	mu        sync.Mutex
	deadline  clock.Moment
	confirmAt clock.Moment // The next renewal of a long lease.
	timer     *time.Timer
	stopped   bool
	renewal   *renewal      // The renewal in progress.
	failure   error         // The error of the last renewal.
	againAt   time.Duration // The earliest monotonic time of the next renewal.
	doubted   time.Duration // The monotonic time at which only the wall clock had passed, or 0.
}

type renewal struct {
	cancel context.CancelFunc
	done   chan struct{}
}

// Start begins to watch the deadline. If a renewal is already due, Start returns a channel that is
// closed when the renewal has succeeded or failed. Otherwise it returns nil.
func (k *Keeper) Start(deadline clock.Moment) <-chan struct{} {
	k.mu.Lock()
	k.setDeadline(deadline)
	if !k.stopped {
		monitor.add(k)
	}
	k.mu.Unlock()
	k.Check()
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.renewal == nil {
		return nil
	}
	return k.renewal.done
}

func (k *Keeper) setDeadline(deadline clock.Moment) {
	k.deadline = deadline
	if k.IsLong() {
		k.confirmAt = clock.Now().Deadline(confirmInterval)
	}
}

// IsLong returns true if the lease is longer than [TrustMax].
func (k *Keeper) IsLong() bool { return k.Period > TrustMax }

// Left returns the time until the deadline.
func (k *Keeper) Left() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.deadline.Left()
}

// Stop ends the timer and the renewal in progress. It may precede Start.
func (k *Keeper) Stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stop()
}

func (k *Keeper) stop() {
	k.stopped = true
	monitor.remove(k)
	if k.timer != nil {
		k.timer.Stop()
	}
	if k.renewal != nil {
		k.renewal.cancel()
	}
}

// Check reports an expiry or starts a renewal if either is due, and schedules the next check.
func (k *Keeper) Check() {
	k.mu.Lock()
	expired := !k.stopped && !k.advance()
	if expired {
		k.stop()
	}
	failure := k.failure
	k.mu.Unlock()
	switch {
	case !expired:
	case k.Renew == nil:
		k.Expired(errors.New("its maximum hold time has passed"))
	case failure == nil:
		k.Expired(errors.New("it was not renewed in time"))
	default:
		// Not wrapped: the loss must not match the class of the renewal's error.
		k.Expired(fmt.Errorf("it was not renewed in time: %v", failure))
	}
}

// advance returns false if the lease has expired.
func (k *Keeper) advance() bool {
	now, left := clock.Mono(), k.deadline.Left()
	switch {
	case now >= k.deadline.Mono:
		return false
	case left > 0:
		k.doubted = 0
	case k.Renew == nil:
		return false
	case k.doubted == 0:
		// Either the wall clock was set or the machine slept. Only the cluster can tell which.
		k.doubted = now
		k.renew(now + doubtMax)
	case now-k.doubted >= doubtMax:
		return false
	}
	pause := left
	if k.doubted != 0 {
		pause = min(k.doubted+doubtMax, k.deadline.Mono) - now
	}
	if k.Renew != nil && k.renewal == nil {
		if due := max(k.untilRenewal(left), k.againAt-now); due > 0 {
			grid := min(gridMax, k.Period/100)
			pause = min(pause, (now+due+grid).Truncate(grid)-now)
		} else {
			k.renew(now + pause)
		}
	}
	if k.timer == nil {
		k.timer = time.AfterFunc(pause, k.Check)
	} else {
		k.timer.Reset(pause)
	}
	return true
}

func (k *Keeper) untilRenewal(left time.Duration) time.Duration {
	if k.IsLong() && left > 0 {
		return k.confirmAt.Left()
	}
	// Two thirds of the lease leave time for more attempts, and for a node that hangs.
	return left - k.Period*2/3
}

// renew starts a renewal, which replaces the one in progress.
func (k *Keeper) renew(due time.Duration) {
	if k.renewal != nil {
		k.renewal.cancel()
	}
	ctx, cancel := context.WithCancel(context.Background())
	this := &renewal{cancel: cancel, done: make(chan struct{})}
	k.renewal = this
	k.Tasks.Go(func() {
		defer close(this.done)
		defer cancel()
		deadline, err := k.Renew(ctx, due)
		k.mu.Lock()
		if k.renewal == this {
			k.renewal, k.failure = nil, err
			if now := clock.Mono(); err != nil {
				k.againAt = now + renewAgain
			} else if now < k.deadline.Mono { // An expiry is final, even if no timer has seen it.
				k.setDeadline(deadline)
			}
		}
		k.mu.Unlock()
		k.Check()
	})
}
