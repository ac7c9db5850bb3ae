package transport

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"evermind.sh/evermind/internal/clock"
)

const (
	// The first and the highest limit of a retry delay. The limit doubles after each failure.
	backoffFirst, backoffMax = 50 * time.Millisecond, 2 * time.Second
	// A connection that breaks after this time may have hit a proxy's idle timeout.
	idleCutMin = 4 * time.Second
	// The longest pause of a waiting acquire in a hold-off, which an operator may end early.
	holdOffPoll = 5 * time.Second
	// The time for which the cluster keeps a queue position without a request.
	positionKept = 3 * time.Second
)

// history is the record of a call's failed attempts.
type history struct {
	failures int     // The failures in a row.
	failure  *Reply  // The error for the time limit.
	gone     *Reply  // A 410 from a node that no longer has the requested events.
	failedAt []*node // Without duplicates.

	refusedVersion int // The first of the provider's tokens that got 401, or 0.

	wasCut     bool // The connection of a waiting request broke after a while.
	uncertain  bool // An attempt may have taken effect.
	reached    bool // An attempt under this client id may have reached the cluster.
	forgotten  bool // An attempt may have taken effect under a dropped client id.
	mismatched bool // A clone of the process has used an operation number.
}

// receive handles the reply to an attempt. If the call needs a retry, it returns the least delay.
func (c *call) receive(a *attempt, reply *Reply) (least time.Duration, retry bool) {
	n := a.flight.lane.node
	if reply.Status == http.StatusUnauthorized && c.t.provider != nil {
		c.awaitToken(a.flight.tokenVersion, reply)
	}
	// A refusal can end just one part of a wait, if the process was paused when the next was due.
	lapsed := reply.Code == "lock_held" && (a.part != c.part || a.part.endsWithin(0))
	switch {
	case reply.repeat == queued:
		c.queuedUntil, c.failures, c.failure = clock.Mono()+positionKept, 0, nil
		if a == c.newest || !c.hasWaitingRequest() {
			again := c.next(nil)
			again.alone = true // Even without a wait: another batch would be queued again.
			n.send(again)
		}
	case reply.repeat != noRepeat || lapsed:
		c.uncertain = c.uncertain || reply.repeat == batchRefused
		if a == c.newest {
			again := c.next(nil)
			again.alone = again.alone || reply.repeat == limitedInBatch
			n.send(again)
		}
	case reply.final() || reply.Code == mismatch && c.mismatched:
		c.answeredBy = a.flight
		c.answeredBy.callers.Add(1)
		c.accept(n, reply)
	default:
		c.record(n, reply)
		if a == c.newest {
			return c.fail(a, reply)
		}
	}
	return 0, false
}

func (c *call) accept(n *node, reply *Reply) {
	if reply.Code == "" {
		c.t.budget.earn()
	}
	reply.unresolved = c.uncertain && !reply.decides()
	if reply.decides() && c.Operation != nil {
		c.Operation.answered()
	}
	// A waiting request is never late, so only this shows that its node may hang. A call from before a
	// move must not undo the move.
	if c.origin == c.t.current && c.requestsAt(c.origin) > 0 && !n.isRemoved {
		c.t.current = n
	}
	if c.isLongPoll() && !n.isRemoved {
		c.t.watched = n
	}
	c.end(*reply)
}

// record adds a failed attempt to the history.
func (c *call) record(n *node, reply *Reply) {
	c.uncertain = c.uncertain || !reply.NotApplied()
	if !slices.Contains(c.failedAt, n) {
		c.failedAt = append(slices.DeleteFunc(c.failedAt, func(n *node) bool { return n.isRemoved }), n)
	}
	if reply.neverSent() {
		c.sent--
	} else if !reply.expired() && reply.Status != http.StatusMisdirectedRequest {
		c.reached = true
	}
	switch {
	case reply.Status == http.StatusGone:
		c.gone = reply
	case reply.expired() || reply.Status == http.StatusRequestTimeout:
	case reply.Status != 0 || c.failure == nil || c.failure.Status == 0:
		c.failure = reply // A response explains more than a network error.
	}
}

// fail handles the failure of the newest attempt: it ends the call, or returns the least delay.
func (c *call) fail(a *attempt, reply *Reply) (least time.Duration, retry bool) {
	now := clock.Mono()
	if a.flight.lane.kind == waits && now < c.waitsUntil && !c.isLongPoll() {
		c.waitFailed(reply, now-a.flight.sent.Mono)
	}
	c.failures++
	// Retry-After counts only if it applies to every node. Other errors concern one node.
	switch {
	case reply.Code == "restoring" && now < c.waitsUntil:
		// Time in the hold-off after a restore counts as waiting. The next part is the time left.
		least = min(max(reply.RetryAfter, time.Second), holdOffPoll, c.waitsUntil-now)
		c.failures, c.part = 0, nil
	case reply.Code == "restoring" || reply.Status == http.StatusTooManyRequests:
		least = reply.RetryAfter
	}
	// No retry brings events back, or makes a certificate valid. A pending request may succeed.
	triedAll := len(c.failedAt) >= len(c.t.nodes) && len(c.open) == 0
	switch {
	case triedAll && c.gone != nil:
		c.end(*c.gone)
	case triedAll && reply.untrusted() && c.sent == 0,
		c.Once && c.uncertain,
		least > 0 && now+least >= c.expires,
		reply.expired() && c.Operation == nil:
		c.end(*reply)
	case reply.expired():
		c.restart(reply)
	}
	return least, !c.ended
}

// waitFailed adapts to the failure of a request that may have been in the queue of its lock.
func (c *call) waitFailed(reply *Reply, lasted time.Duration) {
	if reply.neverSent() {
		return
	}
	// A killed leader cuts every wait once. Shorter requests would multiply the load on its successor.
	isCut := lasted >= idleCutMin && reply.broken
	isIdleCut := isCut && (c.wasCut || c.t.hasSoleNode())
	c.wasCut = c.wasCut || isCut
	if lasted >= time.Second && reply.foreign || isIdleCut {
		// A proxy that closes waiting requests will do so again, so overlap the next one earlier.
		c.Overlap = max(time.Second, min(cmp.Or(c.Overlap, clock.Never), lasted*4/5))
	}
	if lasted >= time.Second || reply.broken && c.failures == 0 {
		// The request was probably queued, and time in the queue is no failure.
		c.failures, c.queuedUntil = 0, clock.Mono()+positionKept
	}
}

// restart continues the call under a new client id, if that is safe.
func (c *call) restart(reply *Reply) {
	c.Operation.restart()
	// An extend must not be applied twice. A uuid acquires and releases a lock only once.
	if c.Path == Extend && (c.uncertain || c.reached) {
		c.end(Reply{Code: OutcomeUnknown, Message: "the outcome of an earlier attempt is unknown"})
		return
	}
	c.keepOpen(0)
	c.reached, c.forgotten = false, c.uncertain
	c.mismatched = c.mismatched || reply.Code == mismatch
}

// backoff returns the limit of the next retry delay. It leaves time for the retry itself.
func (c *call) backoff() time.Duration {
	limit := min(backoffFirst/2<<min(c.failures, 10), cmp.Or(c.Hedge, backoffMax))
	return max(backoffFirst, min(limit, (c.expires-clock.Mono())/2))
}

// timedOut returns the failure of a call that has reached its time limit.
func (c *call) timedOut() Reply {
	if c.Once && len(c.open) > 0 {
		return unanswered
	}
	return *cmp.Or(c.gone, c.failure, &unanswered)
}
