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

// The time for which a renewal does not repeat its handshake with a node, if there are other nodes.
const handshakePatience = 3 * time.Second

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
	// Patience is the time from the start for which an attempt with a slow handshake is awaited.
	Patience time.Duration
}

// Renewal is a call that tries the nodes in turn, at an even pace, instead of hedging and backing off.
// See "Renewals" in docs/internals/client-protocol.md.
type Renewal struct {
	call     *call
	ends     func(*Reply) bool
	interval time.Duration
	// The monotonic time at which the patience of the pace ends.
	patientUntil time.Duration

	timer    *time.Timer
	nextAt   time.Duration // The monotonic time of the next attempt.
	began    time.Duration // The monotonic time of the newest attempt.
	queuedAt *node         // The node in whose lane the newest attempt waits, or nil.
	reason   *Reply        // The reason for the next attempt.
	tried    []*node       // The least recently tried first.
}

// Renew starts a renewal that continues until ctx is done. The caller must call [Renewal.Wait].
func (t *Transport) Renew(ctx context.Context, spec RenewalSpec, pace Pace) *Renewal {
	c := t.newCall(ctx, CallSpec{Path: spec.Path, Body: spec.Body, Timeout: clock.Never})
	r := &Renewal{call: c, ends: spec.Ends, interval: pace.Interval, patientUntil: c.began + pace.Patience}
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
	r.call.t.await(r.call, r.call.t.accepting)
	return r.call.reply
}

// attempt starts the next attempt. The earlier attempts stay open.
func (r *Renewal) attempt() {
	c := r.call
	if c.ended || c.t.accepting.Err() != nil {
		return
	}
	previous := c.newest
	isPending := slices.Contains(c.open, previous) && !previous.exchange.isKept
	if clock.Mono() < r.patientUntil && isPending && !previous.exchange.isConnected {
		// A whole fleet may be reconnecting, and more handshakes would slow down all of them.
		r.schedule(r.patientUntil)
		return
	}
	if r.queuedAt != nil {
		r.takeTurn(r.queuedAt)
	}
	a := c.next(r.reason)
	if isPending && !previous.exchange.isLate {
		previous.exchange.markLate()
	}
	r.began = clock.Mono()
	r.schedule(r.began + shorten(r.interval, rand.Float64()))
	c.t.route(a)
}

func (r *Renewal) schedule(at time.Duration) {
	r.nextAt = at
	r.timer.Reset(at - clock.Mono())
}

// shorten takes up to 20 % off a delay, by a jitter from 0 to 1.
func shorten(delay time.Duration, jitter float64) time.Duration {
	return delay - time.Duration(jitter*float64(delay/5))
}

// choose returns the node for the newest attempt, searching from the index start. If every node is
// skipped, it postpones the attempt and returns nil.
func (r *Renewal) choose(start int) *node {
	now := clock.Mono()
	r.queuedAt = r.call.t.best(start, func(n *node) int {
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

func (r *Renewal) skippedUntil(n *node) (until time.Duration) {
	if failure := r.call.failedAt[n]; failure != nil {
		until = failure.received + min(failure.RetryAfter, r.interval)
	}
	for _, a := range r.call.open {
		if e := a.exchange; e.lane.node == n && !e.isConnected && len(r.call.t.nodes) > 1 {
			until = max(until, e.sent.Mono+handshakePatience)
		}
	}
	return until
}

// sent records the request of the newest attempt.
func (r *Renewal) sent(e *exchange) {
	r.takeTurn(e.lane.node)
	r.schedule(r.began + shorten(r.interval, e.jitter))
}

// takeTurn counts the newest attempt as an unanswered try of a node.
func (r *Renewal) takeTurn(n *node) {
	r.tried = slices.DeleteFunc(r.tried, func(other *node) bool { return other == n || other.isRemoved })
	r.tried = append(r.tried, n)
	r.queuedAt = nil
	r.reason = &unanswered
}

// receive handles the reply to an attempt.
func (r *Renewal) receive(a *attempt, reply *Reply) {
	c := r.call
	n := a.exchange.lane.node
	if r.ends(reply) {
		if (len(r.tried) > 1 || a.exchange.isLate) && !n.isRemoved {
			// Even a late node is better than another handshake, when a whole fleet is failing over.
			c.t.current = n
			c.t.markResponsive(n, false)
		}
		// net/http may have passed the connection to a request that was still dialling. Abandoning that
		// request would close the connection.
		c.open = slices.DeleteFunc(c.open, func(a *attempt) bool { return a.exchange.lane.node == n })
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
		return a.exchange.lane.node == n && a.exchange.sent.Mono > failure.received
	}) {
		text += ", then no response"
	}
	return text
}
