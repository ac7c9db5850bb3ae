package evermind

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"evermind.sh/evermind/internal/clock"
	"evermind.sh/evermind/internal/lease"
	"evermind.sh/evermind/internal/transport"
)

// Lock is a held lock that the client keeps alive until it is unlocked, by renewing its lease or its
// session. It is safe for concurrent use.
type Lock struct {
	client  *Client
	session *Session
	terms   *terms
	grant   Grant
	outer   *Lock // The lock in whose context this lock was acquired.
	ctx     context.Context
	cancel  context.CancelCauseFunc
	keeper  *lease.Keeper // Nil for a session's lock without a maximum hold time.
	expiry  atomic.Int64  // An upper bound of the lease's end, on the monotonic clock.

	ended atomic.Bool // Lost, or its release has begun.
	loss  atomic.Pointer[error]

	unlock    sync.Once
	unlockErr error
	unlocked  chan struct{}
}

// lockKey is the context key of the innermost lock.
type lockKey struct{}

// Lock acquires a lock, and renews its lease until [Lock.Unlock]. A key is 1 to 512 bytes of UTF-8
// without control characters. If the lock is held, the call waits for 5 s or as set by [WithWait],
// and then fails with [ErrNotAcquired]. ctx limits only the acquire, not the time of holding.
//
// Locks are not re-entrant. If ctx descends from the context of a lock that the call would have to
// wait for, the call fails at once with [ErrInvalid].
func (c *Client) Lock(ctx context.Context, key string, options ...Option) (*Lock, error) {
	return c.lock(ctx, context.WithoutCancel(ctx), nil, key, options)
}

// TryLock is like [Client.Lock], but fails at once with [ErrNotAcquired] if the lock is held.
func (c *Client) TryLock(ctx context.Context, key string, options ...Option) (*Lock, error) {
	return c.Lock(ctx, key, append(slices.Clip(options), WithWait(0))...)
}

// Do acquires a lock like [Client.Lock], calls fn, and unlocks, even if fn panics. The context of fn
// is cancelled when ctx is done or the lock may be lost; fn must then stop using the resource.
//
// Do returns the error of the acquire or of fn. If the lock was lost, and fn returns nil or an error
// that matches [context.Canceled], the result matches [ErrLockLost]. An unconfirmed release is no
// error, because the work is done and the lease expires.
func (c *Client) Do(ctx context.Context, key string, fn func(context.Context, *Lock) error, options ...Option) error {
	return c.do(ctx, nil, key, fn, options)
}

func (c *Client) do(ctx context.Context, s *Session, key string, fn func(context.Context, *Lock) error, options []Option) (err error) {
	if fn == nil {
		return invalid("the function to run must not be nil")
	}
	l, err := c.lock(ctx, ctx, s, key, options)
	if err != nil {
		return err
	}
	defer func() {
		unlockErr := l.Unlock(l.ctx)
		switch {
		case !errors.Is(unlockErr, ErrLockLost) || errors.Is(err, ErrLockLost):
		case err == nil || err == context.Canceled:
			err = unlockErr
		case errors.Is(err, context.Canceled): // Libraries wrap the context's error, and omit its cause.
			err = fmt.Errorf("%w: %w", err, unlockErr)
		}
	}()
	return fn(l.ctx, l)
}

// lock acquires within ctx. The context of the lock descends from parent.
func (c *Client) lock(ctx, parent context.Context, s *Session, key string, options []Option) (*Lock, error) {
	t, err := c.newTerms(key, options)
	if err != nil {
		return nil, err
	}
	if t.ownUUID { // Two callers with one uuid would both get the lock.
		t.UUID, t.ownUUID = t.UUID+"."+transport.RandomID(), false
	}
	l := &Lock{client: c, session: s, terms: t, unlocked: make(chan struct{})}
	for l.outer, _ = ctx.Value(lockKey{}).(*Lock); l.outer != nil && l.outer.ended.Load(); {
		l.outer = l.outer.outer
	}
	if err := l.refuseReentry(); err != nil {
		return nil, err
	}
	if !c.tasks.Enter() {
		return nil, closed()
	}
	defer c.tasks.Leave()
	if s != nil {
		err = s.acquire(ctx, parent, l)
	} else {
		err = l.acquire(ctx, parent)
	}
	if l.ctx == nil {
		return nil, err
	}
	if err == nil && ctx.Err() != nil {
		err = cancelled(ctx)
	}
	if err == nil && l.Remaining() <= 0 {
		err = l.lose(errors.New("its lease expired before the response arrived"))
	}
	if err != nil {
		c.tasks.Fork(func() { _ = l.Unlock(context.Background()) })
		return nil, err
	}
	return l, nil
}

func (l *Lock) refuseReentry() error {
	t, permits := l.terms, l.terms.Permits
	for outer := l.outer; outer != nil; outer = outer.outer {
		held := outer.terms
		i := slices.IndexFunc(held.keys, func(key string) bool { return slices.Contains(t.keys, key) })
		if i < 0 || outer.client != l.client || outer.ended.Load() || held.Mode != "" && t.Mode != "" {
			continue
		}
		if permits += held.Permits; held.Limit == 0 || t.Limit == 0 || permits > held.Limit {
			return invalid("the context already holds the lock %q; pass that lock on instead", held.keys[i])
		}
	}
	return nil
}

// acquire acquires a lock with a lease. If a renewal is already due, it waits for the renewal.
func (l *Lock) acquire(ctx, parent context.Context) (err error) {
	if l.grant, err = l.client.acquire(ctx, l.terms); err != nil {
		return err
	}
	l.expiry.Store(int64(clock.Mono() + l.grant.ExpiresIn))
	l.keeper = &lease.Keeper{Period: 10 * time.Second, Renew: l.renew, Expired: l.expire, Tasks: &l.client.tasks}
	if l.terms.Lease > 0 {
		l.keeper.Period = fromMs(l.terms.Lease)
	}
	if err := l.register(parent); err != nil {
		return err
	}
	if renewed := l.keeper.Start(l.grant.deadline); renewed != nil {
		select {
		case <-renewed:
		case <-l.ctx.Done():
		case <-ctx.Done():
		}
	}
	return nil
}

// register creates the lock's context. From then on, other goroutines can end the lock.
func (l *Lock) register(parent context.Context) error {
	l.ctx, l.cancel = context.WithCancelCause(context.WithValue(parent, lockKey{}, l))
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	if l.client.closed {
		l.ended.Store(true)
		return closed()
	}
	l.client.locks[l] = struct{}{}
	return nil
}

// renew extends the lease by the time used, so that at most one lease remains.
func (l *Lock) renew(ctx context.Context, hedge time.Duration) (clock.Moment, error) {
	unused := max(0, time.Duration(l.expiry.Load())-clock.Mono())
	// The server refuses a remaining lease above 24 h.
	by := min(l.keeper.Period, day-time.Minute) - unused
	request := holderBody{Key: l.terms.keys[0], UUID: l.grant.UUID, ExtendBy: max(1, by.Milliseconds())}
	g, possible, err := l.client.extend(ctx, request, hedge)
	if 0 < possible && possible < request.ExtendBy {
		request.ExtendBy = possible
		g, _, err = l.client.extend(ctx, request, hedge)
	}
	if err == nil && g.Token != l.grant.Token {
		err = &Error{Code: "grant_ended", Message: "its uuid has another grant"}
	}
	if err == nil {
		l.expiry.Store(int64(clock.Mono() + g.ExpiresIn))
	} else if hasEnded(err) {
		l.expire(err)
	}
	return g.deadline, err
}

// Key returns the lock's key. With several keys, it is the first in byte order.
func (l *Lock) Key() string { return l.grant.Key }

// UUID identifies the holder. Keep it secret: it authorizes extending and releasing the lock.
func (l *Lock) UUID() string { return l.grant.UUID }

// Token returns the fencing token, which is higher than the token of every earlier grant in the
// cluster, and below 2^53. Send it with each write to the resource that the lock protects.
func (l *Lock) Token() int64 { return l.grant.Token }

// FenceFrom returns the lowest token that the resource should still accept: [Lock.Token] for an
// exclusive lock, the token of the first holder for a shared lock, and 0 for a semaphore.
func (l *Lock) FenceFrom() int64 { return l.grant.FenceFrom }

// String describes the lock without its uuid.
func (l *Lock) String() string { return l.grant.String() }

// GoString keeps the uuid out of the format %#v.
func (l *Lock) GoString() string { return l.String() }

// Context returns a context that is cancelled when the lock is unlocked or may be lost. After a loss,
// its [context.Cause] matches [ErrLockLost]. It has the values of the context of the acquire.
//
// The lock is lost when its lease expires without a renewal, which the client detects without a
// network, or when the cluster reports its end. After the machine has slept, the cluster has 1 s to
// confirm the lock. A paused process learns of a loss late; [Lock.Remaining] reads the clocks.
func (l *Lock) Context() context.Context { return l.ctx }

// Remaining returns the time for which the lock is guaranteed to be held, unless it is released by
// force. It is 0 or less once the lock is unlocked, or may be lost.
func (l *Lock) Remaining() time.Duration {
	if l.ended.Load() {
		return 0
	}
	return l.left()
}

func (l *Lock) left() time.Duration {
	left := Forever
	if l.keeper != nil {
		left = l.keeper.Left()
	}
	if l.session != nil {
		left = min(left, l.session.Remaining())
	}
	return left
}

// Unlock cancels the lock's context and releases the lock, within 2 s. Later calls return the same
// result. It fails with [ErrLockLost] if the lock was lost. After another error the lease expires,
// and the release of a session's lock is repeated while the session lasts. Call Unlock after a loss
// too: the cluster may still hold the lock, and a session would keep it.
//
// If ctx is done, Unlock returns its error and the release continues in the background. The lock's
// own context does not have that effect.
func (l *Lock) Unlock(ctx context.Context) error { return l.UnlockAfter(ctx, 0) }

// UnlockAfter is like [Lock.Unlock], but no client can acquire the lock for the time after, for
// example so that a short cron job does not run twice. That time ends early with the session or the
// remaining lease, usually two thirds of the lease or more. 0 or less has no effect.
func (l *Lock) UnlockAfter(ctx context.Context, after time.Duration) error {
	l.unlock.Do(func() {
		defer close(l.unlocked)
		for inner, _ := ctx.Value(lockKey{}).(*Lock); inner != nil; inner = inner.outer {
			if inner == l {
				ctx = context.WithoutCancel(ctx)
			}
		}
		l.unlockErr = l.release(ctx, releaseBody(l.terms.keys[0], l.grant.UUID, after))
	})
	return l.unlockErr
}

func (l *Lock) release(ctx context.Context, request holderBody) error {
	c, s := l.client, l.session
	if l.keeper != nil && !l.ended.Load() {
		l.keeper.Check() // After a pause of the process, this may run before the timer.
	}
	doubted := l.left() <= 0
	l.end(context.Canceled)
	defer l.forget()
	if s != nil && s.ctx.Err() != nil {
		return l.lose(context.Cause(s.ctx))
	}
	reply, err := c.release(ctx, transport.Call{Timeout: releaseMax, Hedge: releaseHedge}, request)
	if reply.Code == transport.Cancelled || s != nil && reply.Undecided() {
		c.tasks.Go(func() { c.abandon(request, s, nil) })
	}
	// Only a confirmed release proves that a doubted lock was held until then.
	switch {
	case l.loss.Load() != nil:
		return *l.loss.Load()
	case err == nil || !doubted && releasedEarlier(&reply, err):
		return nil
	case doubted || hasEnded(err):
		return l.lose(err)
	case reply.Code != transport.Cancelled:
		c.warn("the release of "+l.String()+" is unconfirmed", err)
	}
	return err
}

// expire reports a loss, unless the release has begun. The release then decides the outcome: a
// renewal that it overtook is refused although the lock was held to the end.
func (l *Lock) expire(cause error) {
	if !l.ended.Load() {
		l.lose(cause)
	}
}

// lose records a loss and returns its error. Only the first cause counts.
func (l *Lock) lose(cause error) error {
	err := lost("the "+l.String(), cause)
	if l.loss.CompareAndSwap(nil, &err) {
		l.end(err)
		l.forget()
		if l.session == nil || l.session.ctx.Err() == nil { // A session logs its own loss.
			l.client.warn("lost a lock", err)
		}
	}
	return *l.loss.Load()
}

func (l *Lock) end(cause error) {
	l.ended.Store(true)
	l.cancel(cause)
	if l.keeper != nil {
		l.keeper.Stop()
	}
}

func (l *Lock) forget() {
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	delete(l.client.locks, l)
	if l.session != nil {
		delete(l.session.locks, l)
	}
}
