package evermind

import (
	"cmp"
	"context"
	"net/http"
	"runtime"
	"slices"
	"time"

	"evermind.sh/evermind/internal/lease"
	"evermind.sh/evermind/internal/transport"
)

// Session keeps many locks alive with one keep-alive. Its locks have no lease of their own: they
// last until they are unlocked or the session ends. It is safe for concurrent use.
//
// If a session is garbage-collected before it is closed, the client logs a warning and keeps it alive.
type Session struct{ *session }

// NewSession opens a session, and keeps it alive until [Session.Close]. Without a keep-alive the
// session expires after ttl: 1 s to 24 h, or 0 for the default of 30 s. ctx limits only the opening.
func (c *Client) NewSession(ctx context.Context, ttl time.Duration) (*Session, error) {
	ttlMs, err := toMs("the ttl", cmp.Or(ttl, holderLease), time.Second, day)
	if err != nil {
		return nil, err
	}
	spec := transport.CallSpec{Path: transport.Sessions, Body: encode(struct {
		TTL   int64  `json:"ttl"`
		Owner string `json:"owner,omitempty"`
	}{ttlMs, c.owner})}
	deadline := time.Now().Add(c.timeout)
	reply := c.transport.Do(ctx, spec)
	if reply.Status == http.StatusNotFound {
		// A response was lost, and the session that it opened has expired since.
		spec.Timeout = max(time.Nanosecond, time.Until(deadline))
		reply = c.transport.Do(ctx, spec)
	}
	var body sessionBody
	if err := decode(ctx, &reply, &body); err != nil {
		return nil, err
	}
	if body.ID == "" || body.ExpiresIn <= 0 {
		return nil, notUnderstood()
	}
	s := &session{
		client: c, id: body.ID, name: body.Name, origin: c.newOrigin(), closed: make(chan struct{}),
		locks: map[*hold]struct{}{}, forced: map[int64]string{},
	}
	s.ctx, s.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	s.keeper = lease.Keeper{Lease: fromMs(ttlMs), Renew: s.keepAlive, Expired: s.lose, Tasks: &c.tasks}
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil, closed()
	}
	c.sessions[s] = struct{}{}
	c.mu.Unlock()
	s.keeper.Start(reply.Sent.Deadline(fromMs(body.ExpiresIn)))
	handle := &Session{s}
	runtime.SetFinalizer(handle, func(*Session) {
		if s.ctx.Err() == nil {
			c.telemetry.warn("a session was dropped without Close, and is still kept alive", "session", s.name)
		}
	})
	return handle, nil
}

// Lock is like [Client.Lock] for a lock of this session. It fails with [ErrLockLost] if the session
// has ended. The lock learns of a forced release at the next keep-alive, after a third of the ttl.
func (s *Session) Lock(ctx context.Context, key string, options ...Option) (*Lock, error) {
	return s.client.lock(ctx, context.WithoutCancel(ctx), s.session, key, options)
}

// TryLock is like [Session.Lock], but fails at once with [ErrNotAcquired] if the lock is held.
func (s *Session) TryLock(ctx context.Context, key string, options ...Option) (*Lock, error) {
	return s.Lock(ctx, key, append(slices.Clip(options), WithWait(0))...)
}

// Do is like [Client.Do] for a lock of this session.
func (s *Session) Do(ctx context.Context, key string, fn func(context.Context, *Lock) error, options ...Option) error {
	return s.client.do(ctx, s.session, key, fn, options)
}

// String returns the public name, such as "ses_7", which "evermind session list" shows.
func (s *Session) String() string { return s.name }

// GoString keeps the session's secret id out of the format %#v.
func (s *Session) GoString() string { return s.name }

// Context returns a context that is cancelled when the session is closed or may have expired. Its
// [context.Cause] then matches [ErrLockLost].
func (s *Session) Context() context.Context { return s.ctx }

// Remaining returns the time for which the session is guaranteed to last. It is 0 or less once the
// session is closed or may have expired.
func (s *Session) Remaining() time.Duration { return s.remaining() }

// Close ends the session and releases all its locks, even if they are in use. It takes at most
// [Config.Timeout], and then continues in the background for the ttl. Later calls return
// the same result.
//
// If ctx is done, Close returns its error and continues in the background. The session's own
// context does not have that effect.
func (s *Session) Close(ctx context.Context) error { return s.close(ctx) }
