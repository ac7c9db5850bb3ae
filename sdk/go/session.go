package evermind

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"evermind.sh/evermind/internal/clock"
	"evermind.sh/evermind/internal/lease"
	"evermind.sh/evermind/internal/transport"
)

// Session keeps many locks alive with one keep-alive. Its locks have no lease of their own: they
// last until they are unlocked or the session ends. It is safe for concurrent use.
type Session struct {
	client *Client
	id     string // A secret.
	name   string
	ctx    context.Context
	cancel context.CancelCauseFunc
	keeper lease.Keeper

	close    sync.Once
	closeErr error

	// The client's mutex guards these fields.
	locks    map[*Lock]struct{}
	forced   map[int64]string // The reasons of forced releases, by fencing token.
	unlisted int              // The forced releases that keep-alives have counted but not listed.
}

type sessionBody struct {
	ID, Name          string
	ExpiresIn         int64
	PreferOtherNode   bool
	ForceReleaseCount int
	ForceReleased     []struct {
		FencingToken int64
		Reason       string
	}
}

// NewSession opens a session, and keeps it alive until [Session.Close]. Without a keep-alive the
// session expires after ttl: 1 s to 24 h. ctx limits only the opening.
func (c *Client) NewSession(ctx context.Context, ttl time.Duration) (*Session, error) {
	ttlMs, err := toMs("the ttl", ttl, time.Second, day)
	if err != nil {
		return nil, err
	}
	call := transport.Call{Path: transport.Sessions, Body: encode(struct {
		TTL   int64  `json:"ttl"`
		Owner string `json:"owner,omitempty"`
	}{ttlMs, c.owner})}
	reply := c.transport.Do(ctx, call)
	if reply.Status == http.StatusNotFound {
		// A response was lost, and the session that it opened has expired since.
		reply = c.transport.Do(ctx, call)
	}
	var body sessionBody
	if err := decode(ctx, &reply, &body); err != nil {
		return nil, err
	}
	if body.ID == "" || body.ExpiresIn <= 0 {
		return nil, notUnderstood()
	}
	s := &Session{client: c, id: body.ID, name: body.Name, locks: map[*Lock]struct{}{}, forced: map[int64]string{}}
	s.ctx, s.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	s.keeper = lease.Keeper{Period: fromMs(ttlMs), Renew: s.keepAlive, Expired: s.lose, Tasks: &c.tasks}
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil, closed()
	}
	c.sessions[s] = struct{}{}
	c.mu.Unlock()
	s.keeper.Start(reply.Sent.Deadline(fromMs(body.ExpiresIn)))
	return s, nil
}

// Lock is like [Client.Lock] for a lock of this session. It fails with [ErrLockLost] if the session
// has ended. The lock learns of a forced release at the next keep-alive, after a third of the ttl.
func (s *Session) Lock(ctx context.Context, key string, options ...Option) (*Lock, error) {
	return s.client.lock(ctx, context.WithoutCancel(ctx), s, key, options)
}

// TryLock is like [Session.Lock], but fails at once with [ErrNotAcquired] if the lock is held.
func (s *Session) TryLock(ctx context.Context, key string, options ...Option) (*Lock, error) {
	return s.Lock(ctx, key, append(slices.Clip(options), WithWait(0))...)
}

// Do is like [Client.Do] for a lock of this session.
func (s *Session) Do(ctx context.Context, key string, fn func(context.Context, *Lock) error, options ...Option) error {
	return s.client.do(ctx, s, key, fn, options)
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
func (s *Session) Remaining() time.Duration {
	if s.ctx.Err() != nil {
		return 0
	}
	return s.keeper.Left()
}

// Close ends the session and releases all its locks, even if they are in use. It takes at most 2 s.
// After an error the locks expire with the ttl. Later calls return the same result.
//
// If ctx is done, Close returns its error and continues in the background. The session's own
// context does not have that effect.
func (s *Session) Close(ctx context.Context) error {
	s.close.Do(func() {
		s.end(errors.New("it was closed"))
		if context.Cause(ctx) == context.Cause(s.ctx) {
			ctx = context.WithoutCancel(ctx)
		}
		if s.closeErr = s.sendClose(ctx); s.closeErr != nil && ctx.Err() != nil {
			s.client.tasks.Go(func() { _ = s.sendClose(context.Background()) })
		}
	})
	return s.closeErr
}

func (s *Session) sendClose(ctx context.Context) error {
	call := transport.Call{Path: "/v1/sessions/close", Body: s.body(), Timeout: releaseMax, Hedge: releaseHedge}
	reply := s.client.transport.Do(ctx, call)
	if reply.Code == "session_not_found" {
		return nil
	}
	return decode(ctx, &reply, nil)
}

func (s *Session) body() []byte { return encode(map[string]string{"session": s.id}) }

// acquire acquires l within ctx. The context of l descends from parent.
func (s *Session) acquire(ctx, parent context.Context, l *Lock) (err error) {
	c, t := s.client, l.terms
	if s.ctx.Err() != nil {
		return context.Cause(s.ctx)
	}
	t.session, t.Session = s, s.id
	c.mu.Lock()
	unlisted := s.unlisted
	c.mu.Unlock()
	if l.grant, err = c.acquire(ctx, t); err != nil {
		return err
	}
	if t.MaxHold > 0 {
		l.keeper = &lease.Keeper{Expired: l.expire}
	}
	if err := l.register(parent); err != nil {
		return err
	}
	if l.keeper != nil {
		l.keeper.Start(maxHoldEnd(l.grant, fromMs(t.MaxHold)))
	}
	c.mu.Lock()
	if !l.ended.Load() {
		s.locks[l] = struct{}{}
	}
	cause := s.endOf(l, unlisted)
	c.mu.Unlock()
	if cause != nil {
		return l.lose(cause)
	}
	return nil
}

// maxHoldEnd returns the earliest moment at which maxHold can end a grant.
func maxHoldEnd(g Grant, maxHold time.Duration) clock.Moment {
	if g.waited > 0 {
		return g.deadline.Deadline(maxHold - g.ExpiresIn)
	}
	// An earlier request may have got the grant. ExpiresIn never reaches beyond maxHold.
	if counted := g.started.Deadline(maxHold); counted.Mono > g.deadline.Mono {
		return counted
	}
	return g.deadline
}

// endOf returns the reason why l has or may have ended, or nil. unlisted is an earlier value of the
// field. The caller holds the client's mutex.
func (s *Session) endOf(l *Lock, unlisted int) error {
	if reason, forced := s.forced[l.Token()]; forced {
		return &Error{Code: "force_released", Message: "it was released by force: " + reason}
	}
	if s.unlisted > unlisted {
		return &Error{Code: "force_released", Message: "it may be among many that were released by force"}
	}
	return context.Cause(s.ctx)
}

func (s *Session) keepAlive(ctx context.Context, hedge time.Duration) (clock.Moment, error) {
	c := s.client
	reply := c.transport.Do(ctx, transport.Call{Path: transport.KeepAlive, Body: s.body(), Hedge: hedge})
	var body sessionBody
	if err := decode(ctx, &reply, &body); err != nil {
		if reply.Code == "session_not_found" {
			s.lose(err)
		}
		return clock.Moment{}, err
	}
	if body.ExpiresIn <= 0 {
		return clock.Moment{}, notUnderstood()
	}
	if body.PreferOtherNode {
		c.transport.MoveOn()
	}
	ended := map[*Lock]error{}
	c.mu.Lock()
	if unlisted := s.unlisted; body.ForceReleaseCount > len(s.forced)+unlisted {
		for _, release := range body.ForceReleased {
			s.forced[release.FencingToken] = release.Reason
		}
		s.unlisted = max(unlisted, body.ForceReleaseCount-len(s.forced))
		for l := range s.locks {
			if cause := s.endOf(l, unlisted); cause != nil {
				ended[l] = cause
			}
		}
	}
	c.mu.Unlock()
	for l, cause := range ended {
		l.expire(cause)
	}
	return reply.Sent.Deadline(fromMs(body.ExpiresIn)), nil
}

func (s *Session) lose(cause error) {
	if s.ctx.Err() == nil {
		s.end(cause)
		s.client.warn("lost a session", context.Cause(s.ctx))
	}
}

// end stops the keep-alives and ends all locks, without a request.
func (s *Session) end(cause error) {
	s.cancel(&Error{Code: "lock_lost", Message: "the session " + s.name + " has ended", cause: cause})
	s.keeper.Stop()
	s.client.mu.Lock()
	delete(s.client.sessions, s)
	locks := slices.Collect(maps.Keys(s.locks))
	s.client.mu.Unlock()
	for _, l := range locks {
		l.expire(context.Cause(s.ctx))
	}
}
