package evermind

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"evermind.sh/evermind/internal/clock"
	"evermind.sh/evermind/internal/lease"
	"evermind.sh/evermind/internal/transport"
)

// session is the state of a [Session]. The client refers only to this state, so that it notices when
// the application drops the Session.
type session struct {
	client *Client
	id     string // A secret.
	name   string
	origin *origin
	ctx    context.Context
	cancel context.CancelCauseFunc
	keeper lease.Keeper

	closing  sync.Once
	closeErr error
	closed   chan struct{}

	// The client's mutex guards these fields.
	locks    map[*hold]struct{}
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

func (s *session) remaining() time.Duration {
	if s.ctx.Err() != nil {
		return 0
	}
	return s.keeper.Left()
}

func (s *session) close(ctx context.Context) error {
	s.closing.Do(func() {
		defer close(s.closed)
		s.end(errors.New("it was closed"))
		if context.Cause(ctx) == context.Cause(s.ctx) {
			ctx = context.WithoutCancel(ctx)
		}
		spec := transport.CallSpec{Path: transport.CloseSession, Body: s.body()}
		r := &release{client: s.client, spec: spec, subject: s.name, expiry: clock.Mono() + s.keeper.Lease}
		if _, err := r.run(ctx); !hasEnded(err) {
			s.closeErr = err
		}
	})
	return s.closeErr
}

func (s *session) body() []byte { return encode(map[string]string{"session": s.id}) }

// acquire acquires h within ctx. The context of h descends from parent.
func (s *session) acquire(ctx, parent context.Context, h *hold) (err error) {
	c, t := s.client, h.terms
	if s.ctx.Err() != nil {
		return context.Cause(s.ctx)
	}
	t.session, t.Session = s, s.id
	c.mu.Lock()
	unlisted := s.unlisted
	c.mu.Unlock()
	if h.grant, err = c.acquire(ctx, t); err != nil {
		return s.origin.explain(err)
	}
	if t.MaxHold > 0 {
		h.keeper = &lease.Keeper{Expired: h.expire}
	}
	if err := h.register(parent); err != nil {
		return err
	}
	if h.keeper != nil {
		h.keeper.Start(maxHoldEnd(h.grant, fromMs(t.MaxHold)))
	}
	c.mu.Lock()
	if !h.ended.Load() {
		s.locks[h] = struct{}{}
	}
	cause := s.endOf(h, unlisted)
	c.mu.Unlock()
	if cause != nil {
		return h.lose(cause)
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

// endOf returns the reason why h has or may have ended, or nil. unlisted is an earlier value of the
// field. The caller holds the client's mutex.
func (s *session) endOf(h *hold, unlisted int) error {
	if reason, forced := s.forced[h.grant.Token]; forced {
		return &Error{Code: "force_released", Message: "it was released by force: " + reason}
	}
	if s.unlisted > unlisted {
		return &Error{Code: "force_released", Message: "it may be among many that were released by force"}
	}
	return context.Cause(s.ctx)
}

// endForcedLocks ends the locks that a keep-alive reports as released by force.
func (s *session) endForcedLocks(body *sessionBody) {
	c := s.client
	ended := map[*hold]error{}
	c.mu.Lock()
	if unlisted := s.unlisted; body.ForceReleaseCount > len(s.forced)+unlisted {
		for _, release := range body.ForceReleased {
			s.forced[release.FencingToken] = release.Reason
		}
		s.unlisted = max(unlisted, body.ForceReleaseCount-len(s.forced))
		for h := range s.locks {
			if cause := s.endOf(h, unlisted); cause != nil {
				ended[h] = cause
			}
		}
	}
	c.mu.Unlock()
	for h, cause := range ended {
		h.expire(cause)
	}
}

func (s *session) lose(cause error) {
	if s.ctx.Err() == nil {
		s.end(cause)
		s.client.reportLoss(s.ctx, "", "lost a session", context.Cause(s.ctx))
	}
}

// end stops the keep-alives and ends all locks, without a request.
func (s *session) end(cause error) {
	s.cancel(&Error{Code: "lock_lost", Message: "the session " + s.name + " has ended", cause: cause})
	s.keeper.Stop()
	s.client.mu.Lock()
	delete(s.client.sessions, s)
	locks := slices.Collect(maps.Keys(s.locks))
	s.client.mu.Unlock()
	for _, h := range locks {
		h.expire(context.Cause(s.ctx))
	}
}
