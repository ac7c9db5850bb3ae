package transport

import (
	"cmp"
	"maps"
	"net/http"
	"time"

	"evermind.sh/evermind/internal/clock"
)

const (
	// The first and the highest limit of a retry delay. The limit doubles after each failure.
	backoffFirst, backoffMax = 50 * time.Millisecond, 2 * time.Second
	// The longest pause of a waiting acquire in a hold-off, which an operator may end early.
	holdOffPoll = 5 * time.Second
	// The time for which the cluster keeps a queue position without a request, and the highest limit of
	// a retry delay meanwhile.
	positionKept, backoffQueued = 3 * time.Second, 250 * time.Millisecond
	// The least time between new connections to nodes that keep failing.
	reconnectInterval = 2 * time.Second
)

// failures is the record of a call's failed attempts.
type failures struct {
	streak   int              // The failures in a row.
	failure  *Reply           // The error for the time limit.
	gone     *Reply           // A 410 from a node that no longer has the requested events.
	failedAt map[*node]*Reply // The last failure at each node.

	refusedVersion int // The first of the provider's tokens that got 401, or 0.

	uncertain  bool // An attempt may have taken effect.
	reached    bool // An attempt under this client id may have reached the cluster.
	forgotten  bool // An attempt may have taken effect under a dropped client id.
	mismatched bool // A clone of the process has used an operation number.
}

// receive handles the reply to an attempt. If the call needs a retry, it returns the least delay.
func (c *call) receive(a *attempt, reply *Reply) (least time.Duration, retry bool) {
	n := a.exchange.lane.node
	if reply.Status == http.StatusUnauthorized && c.t.provider != nil {
		c.awaitToken(a.exchange.tokenVersion, reply)
	}
	// A refusal can end just one part of a wait, if the process was paused when the next was due.
	lapsed := reply.Code == "lock_held" && (a.part != c.part || a.part.endsWithin(0))
	// The grant of an earlier request has expired, and the caller has never seen it.
	isUnseen := reply.Code == "grant_ended" && c.sent > 1 && clock.Mono() < c.waitsUntil
	isStale := reply.Code == "" && c.IsStale != nil && (a.exchange.isAccepted || a.exchange.isLate) && c.IsStale(reply)
	switch {
	case c.renewal != nil && (reply.repeat == noRepeat || reply.repeat == queued):
		c.renewal.receive(a, reply)
	case reply.repeat == queued:
		c.queuedUntil, c.streak, c.failure = clock.Mono()+positionKept, 0, nil
		if a == c.newest || !c.hasWaitingRequest() {
			n.send(c.next(nil))
		}
	case reply.repeat != noRepeat || lapsed || isStale:
		c.uncertain = c.uncertain || reply.repeat == batchRefused || isStale
		if a == c.newest || isStale {
			again := c.next(nil)
			again.alone = again.alone || reply.repeat == limitedInBatch
			n.send(again)
		}
	case reply.final() && !isUnseen || reply.Code == mismatch && c.mismatched:
		c.answeredBy = a.exchange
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
	c.leaveOrigin(n)
	if c.isLongPoll() && !n.isRemoved {
		c.t.watched = n
	}
	c.end(*reply)
}

// record adds a failed attempt to the call's failures.
func (c *call) record(n *node, reply *Reply) {
	c.uncertain = c.uncertain || !reply.NotApplied()
	if c.failedAt == nil {
		c.failedAt = map[*node]*Reply{}
	}
	c.failedAt[n] = reply
	maps.DeleteFunc(c.failedAt, func(n *node, _ *Reply) bool { return n.isRemoved })
	if reply.neverSent() {
		c.sent--
	} else if !reply.expired() && reply.Status != http.StatusMisdirectedRequest {
		c.reached = true
	}
	switch {
	case reply.Status == http.StatusGone && !reply.foreign:
		c.gone = reply
	case reply.expired() || reply.Status == http.StatusRequestTimeout || reply.Code == "grant_ended":
	case reply.Status != 0 || c.failure == nil || c.failure.Status == 0 && !c.failure.untrusted():
		c.failure = reply // A response, or else a certificate, explains more than a network error.
	}
}

// fail handles the failure of the newest attempt: it ends the call, or returns the least delay.
func (c *call) fail(a *attempt, reply *Reply) (least time.Duration, retry bool) {
	now := clock.Mono()
	if a.exchange.isWait() && now < c.waitsUntil && !reply.neverSent() && now-a.exchange.sent.Mono >= time.Second {
		// The request was probably queued, and time in the queue is no failure.
		c.streak, c.queuedUntil = 0, now+positionKept
	}
	c.streak++
	if reply.Status >= http.StatusInternalServerError {
		c.reconnect(a.exchange.lane.node, reconnectInterval)
	}
	// Retry-After counts only if it applies to every node. Other errors concern one node.
	switch {
	case reply.Code == "restoring" && now < c.waitsUntil:
		// Time in the hold-off after a restore counts as waiting. The next part is the time left.
		least = min(max(reply.RetryAfter, time.Second), holdOffPoll, c.waitsUntil-now)
		c.streak, c.part = 0, nil
	case reply.foreign:
		least = clock.Never
		for _, n := range c.t.nodes {
			least = min(least, max(0, c.throttledUntil(n)-reply.received))
		}
	case reply.Code == "restoring" || reply.Status == http.StatusTooManyRequests:
		least = reply.RetryAfter
	case reply.Code == "grant_ended":
		c.part = nil
	}
	// No retry brings events back, or repairs a configuration. A pending request may succeed.
	triedAll := len(c.failedAt) >= len(c.t.nodes) && len(c.open) == 0
	switch {
	case triedAll && c.gone != nil:
		c.end(*c.gone)
	case triedAll && c.isMisconfigured(now):
		c.end(c.withCauses(*reply))
	case c.Once && c.uncertain,
		least > 0 && now+least >= c.expires,
		reply.expired() && c.Operation == nil:
		c.end(*reply)
	case reply.expired():
		c.restart(reply)
	}
	return least, !c.ended
}

// isMisconfigured returns true if every failure looks permanent. A call that has lasted longer than the
// client's timeout, or has been queued, more likely meets a proxy that restarts.
func (c *call) isMisconfigured(now time.Duration) bool {
	for _, failure := range c.failedAt {
		if !failure.looksPermanent() {
			return false
		}
	}
	return c.queuedUntil == 0 && now < c.began+c.t.config.Timeout
}

// withCauses adds the failures of the other endpoints to the message of a reply, each cause once.
func (c *call) withCauses(reply Reply) Reply {
	named := map[string]bool{"": true}
	if reply.Cause != nil {
		named[reply.Cause.Error()] = true
	}
	for _, n := range c.t.nodes {
		failure, cause := c.failedAt[n], ""
		switch {
		case failure == nil && n.isUnresolved():
			cause = "its name is not resolved; hint: check the name server"
		case failure == nil || failure.Code == reply.Code && failure.Cause == nil:
			continue
		case failure.Cause != nil:
			cause = failure.Cause.Error()
		default:
			cause = failure.Message
		}
		if !named[cause] {
			named[cause] = true
			reply.Message += "; " + n.endpoint.url + ": " + cause
		}
	}
	return reply
}

// restart continues the call under a new client id, if that is safe.
func (c *call) restart(reply *Reply) {
	c.Operation.restart()
	// An extend must not be applied twice. A uuid acquires and releases a lock only once.
	if c.Path == Extend && (c.uncertain || c.reached) {
		c.end(Reply{Code: OutcomeUnknown, Message: "the outcome of an earlier attempt is unknown"})
		return
	}
	c.abandonAll()
	c.reached, c.forgotten = false, c.uncertain
	c.mismatched = c.mismatched || reply.Code == mismatch
}

// backoff returns the limit of the next retry delay. It leaves time for the retry itself.
func (c *call) backoff() time.Duration {
	limit := min(backoffFirst/2<<min(c.streak, 10), backoffMax)
	if clock.Mono() < c.queuedUntil {
		limit = min(limit, backoffQueued)
	}
	return max(backoffFirst, min(limit, (c.expires-clock.Mono())/2))
}

// timedOut returns the failure of a call that has reached its time limit.
func (c *call) timedOut() Reply {
	if c.Once && len(c.open) > 0 {
		return unanswered
	}
	reply := c.withCauses(*cmp.Or(c.gone, c.failure, &unanswered))
	if c.numbered && c.uncertain && reply.Status >= 500 && reply.NotApplied() {
		// "Nothing was done" is true only of the request that was refused.
		reply.Message = "an earlier attempt may have taken effect; the last one got " + reply.Code
		reply.Code, reply.Status = OutcomeUnknown, http.StatusGatewayTimeout
	}
	return reply
}
