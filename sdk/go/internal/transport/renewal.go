package transport

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"evermind.sh/evermind/internal/clock"
)

// If a handshake with a node is in progress, a second handshake would only add to its load. For
// this time a renewal skips the node, if there are others.
const handshakeHedgeDelay = 3 * time.Second

// RenewalSpec describes the idempotent request that keeps a lock or a session.
type RenewalSpec struct {
	Path string
	Body []byte
	// Ends returns true for a success or a loss. Every other reply is a failure of its node. It must
	// not block.
	Ends func(*Reply) bool
}

// Pace spaces the attempts of a renewal.
type Pace struct {
	// Interval is the time between two unanswered attempts.
	Interval time.Duration
	// HandshakeTimeout counts from the start of the renewal. Until it has passed, an attempt that
	// is still connecting delays the next attempt.
	HandshakeTimeout time.Duration
}

// Renewal is a call that keeps a lock or a session. A backoff could leave the last seconds of a
// lease unused, so a renewal tries the nodes in turn, at an even pace, until it is answered or
// cancelled. Earlier attempts stay open, and their responses count.
//
// For example, with an interval of 2 s, node A gets an attempt at 0 s and hangs. Node B gets one at
// 2 s and refuses the connection, so node C gets one at once. See "Renewals" in
// docs/internals/client-protocol.md.
type Renewal struct {
	call     *call
	ends     func(*Reply) bool
	interval time.Duration
	// The monotonic time at which the handshake timeout of the pace ends.
	handshakeDeadline time.Duration

	timer    *time.Timer
	nextAt   time.Duration // The monotonic time of the next attempt.
	began    time.Duration // The monotonic time of the newest attempt.
	queuedAt *node         // The node in whose request queue the newest attempt waits, or nil.
	reason   *Reply        // The reason for the next attempt.
	tried    []*node       // The least recently tried first.
}

// Renew starts a renewal that continues until ctx is done. The caller must call [Renewal.Wait].
func (t *Transport) Renew(ctx context.Context, spec RenewalSpec, pace Pace) *Renewal {
	c := t.newCall(ctx, CallSpec{Path: spec.Path, Body: spec.Body, Timeout: clock.Never})
	r := &Renewal{call: c, ends: spec.Ends, interval: pace.Interval, handshakeDeadline: c.began + pace.HandshakeTimeout}
	c.renewal = r
	t.mu.Lock()
	defer t.mu.Unlock()
	r.timer = time.AfterFunc(pace.Interval, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if clock.Mono() >= r.nextAt { // The timer may have been reset while it waited for the mutex.
			r.attempt()
		}
	})
	r.attempt()
	return r
}

// Wait returns the reply that has ended the renewal, or one with the code [Cancelled] or [Closed].
func (r *Renewal) Wait() Reply {
	defer r.timer.Stop()
	r.call.t.await(r.call, r.call.t.open)
	return r.call.reply
}

// attempt starts the next attempt. The earlier attempts stay open.
func (r *Renewal) attempt() {
	c := r.call
	if c.ended || c.t.open.Err() != nil {
		return
	}
	previous := c.newest
	isPending := slices.Contains(c.open, previous) && !previous.exchange.isKept
	if clock.Mono() < r.handshakeDeadline && isPending && !previous.exchange.isConnected {
		// The previous attempt is still connecting. After a failover, thousands of clients may be
		// connecting to the same node, and more handshakes would slow down all of them. So the
		// renewal waits while its lease has time to spare.
		r.schedule(r.handshakeDeadline)
		return
	}
	// If the previous attempt never left its request queue, it counts as unanswered at that node.
	if r.queuedAt != nil {
		r.markTried(r.queuedAt)
	}
	a := c.next(r.reason)
	if isPending && !previous.exchange.isLate {
		previous.exchange.markLate()
	}
	r.began = clock.Mono()
	r.schedule(r.began + shorten(r.interval, rand.Float64()))
	c.t.dispatch(a)
}

func (r *Renewal) schedule(at time.Duration) {
	r.nextAt = at
	r.timer.Reset(at - clock.Mono())
}

// postpone delays the next attempt, as far as the lease has time to spare.
func (r *Renewal) postpone(delay time.Duration) {
	if r.nextAt < r.handshakeDeadline {
		r.schedule(min(r.nextAt+delay, r.handshakeDeadline))
	}
}

// shorten takes up to 20 % off a delay, by a jitter from 0 to 1.
func shorten(delay time.Duration, jitter float64) time.Duration {
	return delay - time.Duration(jitter*float64(delay/5))
}

// pick returns the node for the newest attempt, searching from the index start. If every node is
// skipped, it postpones the attempt and returns nil.
func (r *Renewal) pick(start int) *node {
	now := clock.Mono()
	r.queuedAt = r.call.t.pick(start, func(n *node) int {
		if now < r.skippedUntil(n) {
			return math.MaxInt
		}
		return slices.Index(r.tried, n)
	})
	if now < r.skippedUntil(r.queuedAt) {
		r.queuedAt = nil
		at := now + r.interval/4 // A handshake may end early.
		for _, n := range r.call.t.nodes {
			at = min(at, r.skippedUntil(n))
		}
		r.schedule(at)
	}
	return r.queuedAt
}

// skippedUntil returns the time until which the renewal avoids a node: for its pushback, but at
// most one interval, and for the start of a handshake in progress.
func (r *Renewal) skippedUntil(n *node) (until time.Duration) {
	if failure := r.call.failedAt[n]; failure != nil {
		until = failure.received + min(failure.RetryAfter, r.interval)
	}
	for _, a := range r.call.open {
		if e := a.exchange; e.queue.node == n && !e.isConnected && len(r.call.t.nodes) > 1 {
			until = max(until, e.sent.Mono+handshakeHedgeDelay)
		}
	}
	return until
}

// sent records the request of the newest attempt.
func (r *Renewal) sent(e *exchange) {
	r.markTried(e.queue.node)
	r.schedule(r.began + shorten(r.interval, e.jitter))
}

// markTried counts the newest attempt as an unanswered try of a node.
func (r *Renewal) markTried(n *node) {
	r.tried = slices.DeleteFunc(r.tried, func(other *node) bool { return other == n || other.isRemoved })
	r.tried = append(r.tried, n)
	r.queuedAt = nil
	r.reason = &unanswered
}

// receive handles the reply to an attempt.
func (r *Renewal) receive(a *attempt, reply *Reply) {
	c := r.call
	n := a.exchange.queue.node
	if r.ends(reply) {
		if (len(r.tried) > 1 || a.exchange.isLate) && !n.isRemoved {
			// The renewal needed several nodes, or was answered late. New calls now go to the node
			// that answered, even if it is slow: when a whole fleet fails over, a handshake with
			// yet another node would take longer.
			c.t.current = n
			c.t.markResponsive(n, false)
		}
		// As soon as this response was read, net/http may have given its connection to another
		// request of this call that was still dialling. Abandoning that request would close the
		// good connection, so the requests to this node are left to finish.
		c.open = slices.DeleteFunc(c.open, func(a *attempt) bool { return a.exchange.queue.node == n })
		c.accept(n, reply)
		return
	}
	if reply.Code == "" {
		reply.Code = NotUnderstood
		reply.Message = "the response does not confirm the renewal"
	}
	c.record(n, reply)
	if a != c.newest {
		return
	}
	c.reconnect(n, r.interval)
	r.reason = reply
	if slices.ContainsFunc(c.t.nodes, func(n *node) bool { return !slices.Contains(r.tried, n) }) {
		r.attempt()
	} else {
		r.schedule(min(r.nextAt, reply.received+shorten(r.interval/4, a.exchange.jitter)))
	}
}

// Describe returns the last behaviour of each node, or "" if no attempt has been made.
func (r *Renewal) Describe() string {
	c := r.call
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	if len(r.tried) == 0 && r.queuedAt == nil {
		return ""
	}
	var lines []string
	for _, n := range c.t.nodes {
		name := n.endpoint.url
		if n.address.IsValid() {
			name += " at " + n.address.Unmap().String()
		}
		lines = append(lines, name+": "+r.describeNode(n))
	}
	return strings.Join(lines, "; ")
}

func (r *Renewal) describeNode(n *node) string {
	failure := r.call.failedAt[n]
	switch {
	case failure == nil && n != r.queuedAt && !slices.Contains(r.tried, n):
		return "not tried"
	case failure == nil || failure.Status == 0 && failure.Cause == nil:
		return "no response"
	}
	text := failure.summary()
	if slices.ContainsFunc(r.call.open, func(a *attempt) bool {
		return a.exchange.queue.node == n && a.exchange.sent.Mono > failure.received
	}) {
		text += ", then no response"
	}
	return text
}
