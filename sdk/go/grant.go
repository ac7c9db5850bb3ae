package evermind

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"evermind.sh/evermind/internal/clock"
	"evermind.sh/evermind/internal/transport"
)

const (
	// The timeout of a release, and a hedge delay that reaches three nodes within it.
	releaseMax, releaseHedge = 2 * time.Second, 400 * time.Millisecond
	// The delay before an unconfirmed release of a session's lock is repeated.
	releaseAgain = 500 * time.Millisecond
)

// Grant is a lock for one lease, which the client does not renew. Most programs need a [Lock].
type Grant struct {
	// Key is the lock's key. With several keys, it is the first in byte order.
	Key string
	// UUID identifies the holder. Keep it secret: it authorizes extending and releasing the lock.
	UUID string
	// Token is the fencing token. See [Lock.Token].
	Token int64
	// FenceFrom is the lowest token that is still valid. See [Lock.FenceFrom]. Only an acquire sets it.
	FenceFrom int64
	// ExpiresIn is the remaining lease when the cluster responded. Rely only on [Grant.Remaining].
	ExpiresIn time.Duration

	waited   time.Duration
	started  clock.Moment // Before the first request of the operation.
	deadline clock.Moment
}

// Remaining returns the time for which the lock is guaranteed to be held, unless it is released. It
// counts from before the request, allows 1 % for clock drift, and is negative after the deadline.
// The wall clock counts too, because the monotonic clock stops while the machine sleeps: setting the
// wall clock forward shortens the result until the next extend.
func (g Grant) Remaining() time.Duration { return g.deadline.Left() }

// String describes the grant without its uuid.
func (g Grant) String() string { return fmt.Sprintf("lock %q with token %d", g.Key, g.Token) }

// GoString keeps the uuid out of the format %#v.
func (g Grant) GoString() string { return g.String() }

// LogValue implements [slog.LogValuer], and omits the uuid.
func (g Grant) LogValue() slog.Value { return slog.StringValue(g.String()) }

// grantBody is the response to an acquire or an extend.
type grantBody struct {
	Acquired     bool   `json:"acquired"`
	FencingToken int64  `json:"fencingToken"`
	FenceFrom    *int64 `json:"fenceFrom"`
	ExpiresIn    *int64 `json:"expiresIn"`
	Waited       *int64 `json:"waited"`
}

// holderBody is the request of an extend or a release.
type holderBody struct {
	Key      string `json:"key"`
	UUID     string `json:"uuid"`
	ExtendBy int64  `json:"extendBy,omitempty"`
	After    int64  `json:"after,omitempty"`
}

// Acquire acquires a lock for one lease, without renewing it. It waits like [Client.Lock].
//
// If the call is cancelled or its outcome is unknown, the client releases a possible grant in the
// background, for up to 2 s. It does not with [WithUUID], as that uuid may have held the lock before.
func (c *Client) Acquire(ctx context.Context, key string, options ...Option) (Grant, error) {
	t, err := c.newTerms(key, options)
	if err != nil {
		return Grant{}, err
	}
	if !c.tasks.Enter() {
		return Grant{}, closed()
	}
	defer c.tasks.Leave()
	return c.acquire(ctx, t)
}

// acquire must run as one of the client's tasks.
func (c *Client) acquire(ctx context.Context, t *terms) (g Grant, err error) {
	if t.wait == 0 {
		return c.sendAcquire(ctx, t, 0)
	}
	keys := strings.Join(t.keys, "\n")
	decided := c.waits.Wait(ctx, c.transport.Draining(), keys, t.wait, func(wait time.Duration) bool {
		g, err = c.sendAcquire(ctx, t, wait)
		return !errors.Is(err, ErrNotAcquired)
	})
	switch {
	case decided:
		return g, err
	case ctx.Err() != nil:
		return Grant{}, cancelled(ctx)
	}
	return Grant{}, closed()
}

// sendAcquire is one operation, which waits at the server for the time wait.
func (c *Client) sendAcquire(ctx context.Context, t *terms, wait time.Duration) (Grant, error) {
	if ctx.Err() != nil {
		return Grant{}, cancelled(ctx)
	}
	if t.session == nil { // The locks of a session inherit its owner.
		t.Owner = cmp.Or(t.Owner, c.owner)
	}
	// Only the server can tell if the caller's uuid held the lock before. It revokes a new grant if
	// the connection closes, which a batch prevents.
	call := transport.Call{
		Path: transport.Acquire, Body: encode(t), Window: wait, WindowMax: 10 * time.Minute, Alone: t.ownUUID,
	}
	if t.Keys != nil {
		call.WindowMax = time.Minute
	}
	operation, started := c.transport.Begin(call), clock.Now()
	call.Operation = operation
	reply := c.transport.Do(ctx, call)
	var body grantBody
	err := decode(ctx, &reply, &body)
	if err == nil && !(body.Acquired && body.FencingToken > 0 && body.ExpiresIn != nil && body.Waited != nil) {
		err = notUnderstood()
	}
	if err != nil && !t.ownUUID && (reply.Code == "" || reply.Undecided()) {
		c.tasks.Fork(func() {
			defer operation.End()
			c.abandon(holderBody{Key: t.keys[0], UUID: t.UUID}, t.session, operation)
		})
	} else {
		operation.End()
	}
	key := strings.TrimPrefix(t.keys[0], c.prefix)
	if err != nil {
		return Grant{}, c.describeRefusal(err, key, reply.Body)
	}
	g := Grant{Key: key, UUID: t.UUID, Token: body.FencingToken, started: started}
	g.ExpiresIn, g.waited = fromMs(*body.ExpiresIn), fromMs(*body.Waited)
	g.deadline = reply.Sent.Deadline(g.waited + g.ExpiresIn)
	if body.FenceFrom != nil {
		g.FenceFrom = *body.FenceFrom
	} else if t.Limit == 0 {
		g.FenceFrom = g.Token
	}
	return g, nil
}

// describeRefusal adds the lock and its holder to the error for a lock that is held.
func (c *Client) describeRefusal(err error, key string, body []byte) error {
	var refusal struct{ Holder *lockView }
	if e, ok := err.(*Error); ok && e.Code == "lock_held" && json.Unmarshal(body, &refusal) == nil {
		if refusal.Holder == nil {
			e.Message += fmt.Sprintf(" (lock %q)", key)
			return e
		}
		e.Holder = refusal.Holder.holder(c.prefix)
		e.Holder.Key = cmp.Or(e.Holder.Key, key)
		e.Message += fmt.Sprintf(" (lock %q, owner %q, token %d)", e.Holder.Key, e.Holder.Owner, e.Holder.Token)
	}
	return err
}

// Extend adds to the remaining lease of a [Grant], which may not exceed 24 h. It fails with
// [ErrNotFound], [ErrNotOwner] or [ErrLockLost] if uuid no longer holds the lock.
func (c *Client) Extend(ctx context.Context, key, uuid string, by time.Duration) (Grant, error) {
	qualified, err := c.qualify(key)
	if err != nil {
		return Grant{}, err
	}
	byMs, err := toMs("the extension", by, time.Millisecond, day)
	if err != nil {
		return Grant{}, err
	}
	g, _, err := c.extend(ctx, holderBody{Key: qualified, UUID: uuid, ExtendBy: byMs}, 0)
	return g, err
}

// extend also returns the extension in ms that is still possible, after the refusal "max_hold".
func (c *Client) extend(ctx context.Context, request holderBody, hedge time.Duration) (Grant, int64, error) {
	reply := c.transport.Do(ctx, transport.Call{Path: transport.Extend, Body: encode(request), Hedge: hedge})
	var body grantBody
	if err := decode(ctx, &reply, &body); err != nil {
		var refusal struct{ MaxHoldLeft int64 }
		_ = json.Unmarshal(reply.Body, &refusal) // Other failures have no such field.
		return Grant{}, refusal.MaxHoldLeft, err
	}
	if body.FencingToken <= 0 || body.ExpiresIn == nil {
		return Grant{}, 0, notUnderstood()
	}
	g := Grant{Key: strings.TrimPrefix(request.Key, c.prefix), UUID: request.UUID, Token: body.FencingToken}
	g.ExpiresIn = fromMs(*body.ExpiresIn)
	g.deadline = reply.Sent.Deadline(g.ExpiresIn)
	return g, 0, nil
}

// Release releases a [Grant], or cancels the wait of uuid. It fails with [ErrNotFound], [ErrNotOwner]
// or [ErrLockLost] if uuid no longer holds the lock.
func (c *Client) Release(ctx context.Context, key, uuid string) error {
	return c.ReleaseAfter(ctx, key, uuid, 0)
}

// ReleaseAfter is like [Client.Release], but no client can acquire the lock for the time after, or
// until the lease expires if that is earlier. The call does not wait. 0 or less has no effect.
func (c *Client) ReleaseAfter(ctx context.Context, key, uuid string, after time.Duration) error {
	qualified, err := c.qualify(key)
	if err != nil {
		return err
	}
	reply, err := c.release(ctx, transport.Call{}, releaseBody(qualified, uuid, after))
	if releasedEarlier(&reply, err) {
		return nil
	}
	return err
}

func releaseBody(key, uuid string, after time.Duration) holderBody {
	// A value that the server refuses would leave the lock held.
	afterMs, _ := toMs("", min(max(after, 0), day), 0, day)
	return holderBody{Key: key, UUID: uuid, After: afterMs}
}

func (c *Client) release(ctx context.Context, call transport.Call, request holderBody) (transport.Reply, error) {
	call.Path, call.Body = transport.Release, encode(request)
	reply := c.transport.Do(ctx, call)
	var body struct {
		Released bool `json:"released"`
	}
	err := decode(ctx, &reply, &body)
	if err == nil && !body.Released {
		err = notUnderstood()
	}
	if err != nil && reply.Code == "" {
		reply.Code = transport.NotUnderstood
	}
	return reply, err
}

// releasedEarlier returns true if a release found the lock gone after an attempt that may have
// succeeded, and whose outcome the cluster has dropped.
func releasedEarlier(reply *transport.Reply, err error) bool {
	return reply.Forgotten && (errors.Is(err, ErrNotFound) || errors.Is(err, ErrNotOwner))
}

// abandon releases a grant or cancels a wait that no caller uses. The lock of a session has no lease
// to expire, so its release is repeated while the session lasts. The release supersedes the
// operation of the acquire, if there is one, so that a delayed acquire is not granted afterwards.
func (c *Client) abandon(request holderBody, session *Session, acquire *transport.Operation) {
	for {
		if acquire != nil {
			acquire.Supersede()
		}
		call := transport.Call{Timeout: releaseMax, Hedge: releaseHedge, Operation: acquire}
		reply, _ := c.release(context.Background(), call, request)
		if session == nil || !reply.Undecided() || c.pause(session.ctx, releaseAgain) != nil {
			return
		}
	}
}
