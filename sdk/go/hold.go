package evermind

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"evermind.sh/evermind/internal/clock"
	"evermind.sh/evermind/internal/lease"
)

// hold is the state of a [Lock]. The client refers only to the hold, so that it notices when the
// application drops the Lock.
type hold struct {
	client  *Client
	session *session
	terms   *terms
	grant   Grant
	ctx     context.Context
	cancel  context.CancelCauseFunc
	keeper  *lease.Keeper // Nil for a session's lock without a maximum hold time.
	expiry  atomic.Int64  // The estimated end of the lease in the cluster, on the monotonic clock.
	renewed atomic.Int64  // The monotonic time at which the last renewal began.

	leaseEnd atomic.Pointer[clock.Moment] // The earliest end, by the last successful response.

	ended atomic.Bool // Lost, or its release has begun.
	loss  atomic.Pointer[error]

	outcome   atomic.Pointer[Outcome]
	unlocking sync.Once
	unlockErr error
	unlocked  chan struct{}
}

// holdKey marks the contexts that descend from the context of a lock.
type holdKey struct{ hold *hold }

// acquire acquires a lock with a lease. If a renewal is already due, it waits for the renewal.
func (h *hold) acquire(ctx, parent context.Context) (err error) {
	if h.grant, err = h.client.acquire(ctx, h.terms); err != nil {
		return err
	}
	h.expiry.Store(int64(clock.Mono() + h.grant.ExpiresIn))
	h.leaseEnd.Store(&h.grant.end)
	h.keeper = &lease.Keeper{
		Period: h.terms.lease(), Renew: h.renew, Expired: h.expire,
		Tasks: &h.client.tasks,
	}
	if err := h.register(parent); err != nil {
		return err
	}
	if renewed := h.keeper.Start(h.grant.deadline); renewed != nil {
		select {
		case <-renewed:
		case <-h.ctx.Done():
		case <-ctx.Done():
		}
	}
	return nil
}

// register creates the lock's context. From then on, other goroutines can end the lock.
func (h *hold) register(parent context.Context) error {
	h.ctx, h.cancel = context.WithCancelCause(context.WithValue(parent, holdKey{h}, true))
	h.client.mu.Lock()
	defer h.client.mu.Unlock()
	if h.client.closed {
		h.ended.Store(true)
		return closed()
	}
	h.client.locks[h] = struct{}{}
	return nil
}

// renew extends the lease by the time used, so that at most one lease remains.
func (h *hold) renew(ctx context.Context, due time.Duration) (clock.Moment, error) {
	now := clock.Now()
	began := now.Mono
	h.renewed.Store(int64(began))
	unused := max(0, time.Duration(h.expiry.Load())-began)
	by := min(h.keeper.Period, h.leaseLimit()-time.Minute) - unused
	request := holderBody{Key: h.terms.keys[0], UUID: h.grant.UUID, ExtendBy: max(1, by.Milliseconds())}
	g, possible, err := h.client.extend(ctx, request, due)
	if 0 < possible && possible < request.ExtendBy {
		request.ExtendBy = possible
		g, _, err = h.client.extend(ctx, request, due)
	}
	if e, ok := err.(*Error); ok && e.Code == "max_hold" && h.keeper.IsLong() {
		// Only the holder gets this refusal, so it confirms the lock.
		return clock.Earlier(*h.leaseEnd.Load(), now.Deadline(lease.TrustMax)), nil
	}
	if err == nil && g.Token != h.grant.Token {
		err = &Error{Code: "grant_ended", Message: "its uuid has another grant"}
	}
	if err == nil {
		h.leaseEnd.Store(&g.end)
		// The response only bounds the end. Counting from its arrival would shorten the next lease by
		// its delay, which is seconds in a busy process.
		expected := began + unused + fromMs(request.ExtendBy)
		h.expiry.Store(int64(min(max(expected, began+g.ExpiresIn), clock.Mono()+g.ExpiresIn)))
	} else if hasEnded(err) {
		h.expire(err)
	}
	return g.deadline, err
}

// leaseLimit returns the longest remaining lease that the server is certain to allow.
func (h *hold) leaseLimit() time.Duration {
	if h.terms.lease() > day {
		return leaseMax
	}
	return day
}

func (h *hold) left() time.Duration {
	left := Forever
	if h.keeper != nil {
		left = h.keeper.Left()
	}
	if h.session != nil {
		left = min(left, h.session.remaining())
	}
	return left
}

// unlock releases the lock once. If isAsync is true, it returns when the release is accepted.
func (h *hold) unlock(ctx context.Context, after time.Duration, isAsync bool) error {
	h.unlocking.Do(func() {
		defer close(h.unlocked)
		if ctx.Value(holdKey{h}) != nil {
			ctx = context.WithoutCancel(ctx)
		}
		h.unlockErr = h.release(ctx, after, isAsync)
	})
	return h.unlockErr
}

func (h *hold) release(ctx context.Context, after time.Duration, isAsync bool) (err error) {
	c, s := h.client, h.session
	if h.keeper != nil && !h.ended.Load() {
		h.keeper.Check() // After a pause of the process, this may run before the timer.
	}
	doubted := h.left() <= 0
	h.end(context.Canceled)
	defer h.forget()
	if s != nil && s.ctx.Err() != nil {
		return h.lose(context.Cause(s.ctx))
	}
	spec := releaseCall(h.terms.keys[0], h.grant.UUID, min(after, h.leaseLimit()), h.outcome.Load())
	spec.Operation = c.transport.Begin(spec)
	r := &release{
		client: c, spec: spec, session: s, subject: h.grant.Key,
		// A renewal may have been applied without a response.
		expiry: max(time.Duration(h.expiry.Load()), time.Duration(h.renewed.Load())+h.terms.lease()),
		ended: func(err error) {
			c.telemetry.emit(ctx, HookEvent{Kind: HookRelease, Key: h.grant.Key, Err: err})
		},
	}
	var isGone bool
	if isAsync && !doubted && h.loss.Load() == nil {
		isGone, err = r.runUntilAccepted(ctx, h.terms.keys)
	} else {
		isGone, err = r.run(ctx)
	}
	// Only a confirmed release proves that a doubted lock was held until then.
	switch {
	case h.loss.Load() != nil:
		return *h.loss.Load()
	case err == nil || !doubted && isGone:
		return nil
	case doubted || hasEnded(err):
		return h.lose(err)
	}
	return err
}

// expire reports a loss, unless the release has begun. The release then decides the outcome: a
// renewal that it overtook is refused although the lock was held to the end.
func (h *hold) expire(cause error) {
	if !h.ended.Load() {
		h.lose(cause)
	}
}

// lose records a loss and returns its error. Only the first cause counts.
func (h *hold) lose(cause error) error {
	message := "the " + h.grant.String() + " was lost"
	if h.terms.lease() < time.Second { // Its unit is probably wrong.
		message += fmt.Sprintf(" (its lease is only %d ms)", h.terms.Lease)
	}
	var err error = &Error{Code: "lock_lost", Message: message, cause: cause}
	if h.loss.CompareAndSwap(nil, &err) {
		h.end(err)
		h.forget()
		warning := "lost a lock"
		if h.session != nil && h.session.ctx.Err() != nil {
			warning = "" // A session logs its own loss.
		}
		h.client.reportLoss(h.ctx, h.grant.Key, warning, err)
	}
	return *h.loss.Load()
}

func (h *hold) end(cause error) {
	h.ended.Store(true)
	h.cancel(cause)
	if h.keeper != nil {
		h.keeper.Stop()
	}
}

func (h *hold) forget() {
	h.client.mu.Lock()
	defer h.client.mu.Unlock()
	delete(h.client.locks, h)
	if h.session != nil {
		delete(h.session.locks, h)
	}
}
