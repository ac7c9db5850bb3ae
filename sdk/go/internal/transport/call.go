package transport

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	"evermind.sh/evermind/internal/clock"
)

const (
	// The hedge delay of a release, and the longest first one of other calls.
	releaseHedgeDelay, firstHedgeDelayMax = 400 * time.Millisecond, time.Second
	// A call may have one open request for each node, and this many more. A second request to the
	// same node can help: the endpoint may be a load balancer, or the first request may have been
	// lost.
	spareRequests = 2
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

const (
	// A long wait is renewed this long before it would time out on the server.
	renewBefore = 40 * time.Second
	// The longest retry delay that the server allows. Fewer retries use less licence quota.
	retryDelayMaxMs = 60_000
	// An upper bound of the bytes of the retry fields.
	retryFieldsMax = 48
)

// See "Waiting" in docs/internals/client-protocol.md.
const (
	// A node sends a heartbeat each second. If none arrives for this time, plus a random jitter,
	// the call hedges.
	heartbeatTimeout, heartbeatJitter = 2500 * time.Millisecond, 500 * time.Millisecond
	// If every node has had a request and none has sent a heartbeat, a proxy is probably buffering
	// the responses. The heartbeat timeout then doubles from the first of these values to the
	// second.
	bufferedTimeoutFirst, bufferedTimeoutMax = 4 * time.Second, 16 * time.Second
	// The open requests of a waiting acquire.
	waitingRequestsMax = 3
)

// CallSpec describes an API request with its time limits.
type CallSpec struct {
	// Path includes the query.
	Path string
	// Body is a JSON object. A call without a body is a GET.
	Body []byte
	// Window is the longest wait for a lock or an event.
	Window time.Duration
	// WindowMax is the longest wait that the server allows. If it is set, the transport adds the
	// retry fields to Body, and renews a longer wait.
	WindowMax time.Duration
	// Timeout is the time after the window at which the call fails.
	Timeout time.Duration
	// IsStale returns true if the response to a long wait has too little of its lease left. The request
	// is then repeated, and reports the lease as it is now.
	IsStale func(*Reply) bool
	// Once forbids repeating a request that may have taken effect.
	Once bool
	// Alone forbids batching, so that a cancellation closes the connection.
	Alone bool
	// IsIdempotent omits the operation number, as for a renewal.
	IsIdempotent bool
	// IsRelease gives an extend that ends a stage the priority of a release, so that a closing client
	// still sends it.
	IsRelease bool
	// Operation numbers the call, and stays open after it. By default, a write has its own.
	Operation *Operation
	// Accepted makes the first request of a release ask for an acceptance. The channel is closed if the
	// leader accepts the release before the call has ended.
	Accepted chan struct{}
}

// call is a [CallSpec] in progress. Times are on the monotonic clock.
//
// A call begins with one attempt. If the attempt fails, the call retries at the next node after a
// backoff. If the attempt is late, the call hedges: the attempt stays open, and another goes to the
// next node. A write's attempts share an operation number, so the cluster applies the operation
// once. Any open attempt can end the call, but only the newest causes a retry or a hedge.
//
// For example, an acquire goes to node A, which hangs. After 1 s a hedge goes to node B, which
// queues the acquire and sends a heartbeat each second. At the first heartbeat the call closes its
// request to A, and then waits for B's outcome. See "Retries and hedges" and "Waiting" in
// docs/internals/client-protocol.md.
type call struct {
	CallSpec
	route
	t                          *Transport
	ctx                        context.Context
	traceParent                string
	began, waitsUntil, expires time.Duration

	renewal *Renewal // Nil for other calls.

	done       chan struct{}
	ended      bool
	reply      Reply
	answeredBy *exchange

	newest      *attempt      // The only attempt that may be sent, hedged or retried.
	open        []*attempt    // The attempts in flight, oldest first.
	origin      *node         // The node for new calls when this call began.
	last        *node         // The node of the last request.
	part        *part         // Nil if the next request begins a part.
	hedges      int           // Since the call was last known to be queued.
	sent        int           // The requests that may have left the machine.
	queuedUntil time.Duration // The cluster may keep a queue position until then, without a request.
	failures
}

// attempt is one try of a call. It is sent at most once.
type attempt struct {
	call   *call
	reason *Reply // The reason for a retry or a hedge, or nil.
	alone  bool

	// These fields are set when the attempt is sent.
	exchange          *exchange
	part              *part
	client, operation string
	prefersAsync      bool
}

// failures is the record of a call's failed attempts.
type failures struct {
	consecutiveFailures int              // The failures in a row.
	failure             *Reply           // The error for the time limit.
	gone                *Reply           // A 410 from a node that no longer has the requested events.
	failedAt            map[*node]*Reply // The last failure at each node.

	refusedVersion int // The first of the provider's tokens that got 401, or 0.

	uncertain  bool // An attempt may have taken effect.
	reached    bool // An attempt under this client id may have reached the cluster.
	forgotten  bool // An attempt may have taken effect under a dropped client id.
	mismatched bool // A clone of the process has used an operation number.
}

func (t *Transport) newCall(ctx context.Context, spec CallSpec) *call {
	c := &call{CallSpec: spec, route: routes[spec.Path], t: t, ctx: ctx, done: make(chan struct{})}
	if spec.IsRelease {
		c.priority, c.Alone = priorityRelease, true // The batches of that queue have only releases.
	}
	c.began = clock.Mono()
	c.waitsUntil = c.began + min(c.Window, clock.Never)
	c.expires = c.waitsUntil + min(cmp.Or(c.Timeout, t.config.Timeout), clock.Never)
	if t.config.TraceParent != nil {
		c.traceParent = t.config.TraceParent(ctx)
	}
	return c
}

// next returns a new attempt, which replaces any attempt that has not been sent.
func (c *call) next(reason *Reply) *attempt {
	c.newest = &attempt{call: c, reason: reason, alone: c.Alone || c.batchOp == ""}
	return c.newest
}

// mayWait returns true if a single request would wait for a lock or an event.
func (c *call) mayWait() bool { return c.Window > 0 && (c.part == nil || c.part.window > 0) }

func (c *call) isLongPoll() bool { return c.Window > 0 && c.Body == nil }

func (c *call) hasWaitingRequest() bool {
	return slices.ContainsFunc(c.open, func(a *attempt) bool { return a.exchange.queue.priority == priorityWait })
}

// mayBeQueued returns true if the call may have a position in the queue of its lock.
func (c *call) mayBeQueued() bool {
	return c.mayWait() && (c.hasWaitingRequest() || clock.Mono() < c.queuedUntil)
}

func (c *call) end(reply Reply) {
	reply.Forgotten, reply.Unsent = c.forgotten, c.sent == 0
	c.reply, c.ended, c.newest = reply, true, nil
	if c.priority == priorityRenewal && reply.Code == "" {
		// If a renewal has succeeded while its other requests are open, closing them would close
		// their connections, and the next renewal would need a handshake. So the connected requests
		// are left to finish, and only the handshakes in progress are cancelled.
		c.open = slices.DeleteFunc(c.open, func(a *attempt) bool { return a.exchange.isConnected })
	}
	c.abandonAll()
	close(c.done)
}

func (c *call) abandonAll() {
	for len(c.open) > 0 {
		c.open[0].abandon()
	}
}

// isObsolete returns true if an unsent attempt must be dropped: a newer attempt has replaced it, or
// its call has timed out or is cancelled. The caller's goroutine may not have run yet to end such a
// call, so the field ended is not enough.
func (a *attempt) isObsolete(now time.Duration) bool {
	return a != a.call.newest || now >= a.call.expires || a.call.ctx.Err() != nil
}

// costsToken returns true if the attempt is subject to the retry throttle. Renewals and releases
// are exempt, because delaying them would lose a lock or keep it from the next holder.
func (a *attempt) costsToken() bool { return a.reason != nil && a.call.priority == priorityNormal }

// detach removes the attempt from its call, and returns false if it was not in flight.
func (a *attempt) detach() bool {
	i := slices.Index(a.call.open, a)
	if i >= 0 {
		a.call.open = slices.Delete(a.call.open, i, i+1)
	}
	return i >= 0
}

// abandon ignores the attempt's reply, and closes the request if no other call needs it.
func (a *attempt) abandon() {
	if a.detach() {
		a.exchange.abandoned++
		if a.exchange.abandoned == len(a.exchange.attempts) {
			a.exchange.cancel()
		}
	}
}

// hedgeDelay returns the time after which the call's next request is late. By default it is 1 s at
// first and then 500 ms, so a call reaches five nodes in 2.5 s. With a sole node, a hedge probably
// reaches the same busy node, so the delay is twice the first.
func (c *call) hedgeDelay() time.Duration {
	if c.renewal != nil {
		return c.renewal.interval
	}
	first := min(firstHedgeDelayMax, c.t.config.Timeout/3)
	if c.priority == priorityRelease {
		first = releaseHedgeDelay
	}
	switch {
	case c.t.hasSoleNode():
		return 2 * first
	case c.priority != priorityRelease && c.hedges > 0:
		return first / 2
	}
	return first
}

// hedge sends another attempt, and leaves the late one open. It does nothing for a renewal, which
// has its own timer. It also does nothing at the limit of open requests, except for a queued
// acquire, which closes an older request instead.
func (c *call) hedge() {
	if c.Once || c.renewal != nil || !c.mayBeQueued() && len(c.open) >= len(c.t.nodes)+spareRequests {
		return
	}
	c.hedges++
	c.uncertain = true
	c.t.dispatch(c.next(&unanswered))
}

// receive decides what follows the reply to an attempt: the end of the call, an immediate
// repetition at the same node, or a retry. For a retry it returns true and the least delay. The
// exchange schedules the retries of all its calls together.
func (c *call) receive(a *attempt, reply *Reply) (least time.Duration, retry bool) {
	n := a.exchange.queue.node
	if reply.Status == http.StatusUnauthorized && c.t.provider != nil {
		c.awaitToken(a.exchange.tokenVersion, reply)
	}
	// A long wait sends its next part before the current part times out. If the process was paused
	// at that moment, the current part ends with lock_held although the wait has time left. The
	// call then continues.
	lapsed := reply.Code == "lock_held" && (a.part != c.part || a.part.endsWithin(0))
	// If the response with a grant was lost, and the grant expired before the retry, the retry gets
	// grant_ended. The application never saw that grant, so the call tries again while its wait has
	// time left.
	isUnseen := reply.Code == "grant_ended" && c.sent > 1 && clock.Mono() < c.waitsUntil
	// After a long wait, a grant may have little of its lease left. Repeating the request reads the
	// lease as it is now.
	isStale := reply.Code == "" && c.IsStale != nil && (a.exchange.isAccepted || a.exchange.isLate) && c.IsStale(reply)
	switch {
	case c.renewal != nil && (reply.repeat == noRepeat || reply.repeat == queued):
		c.renewal.receive(a, reply)
	case reply.repeat == queued:
		// The acquire was in a batch, which cannot wait. The node keeps its position briefly, for a
		// single request.
		c.queuedUntil, c.consecutiveFailures, c.failure = clock.Mono()+positionKept, 0, nil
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
		c.t.throttle.earn()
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
		// If a wait breaks after a second or more, it was probably queued, and a proxy or a restart
		// cut it. The backoff starts again from its minimum, so that the retry arrives while the
		// cluster keeps the position.
		c.consecutiveFailures, c.queuedUntil = 0, now+positionKept
	}
	c.consecutiveFailures++
	if reply.Status >= http.StatusInternalServerError {
		c.reconnect(a.exchange.queue.node, reconnectInterval)
	}
	// A restore and a rate limit affect every node, so their pushback (Retry-After) delays the
	// retry. A proxy's pushback concerns only its endpoint, so the retry waits only until any
	// endpoint is free. Other errors concern one node, and their pushback is ignored.
	switch {
	case reply.Code == "restoring" && now < c.waitsUntil:
		// After a restore, the cluster grants nothing for a while. A waiting acquire counts that
		// time as waiting, not as failing. It polls, each time with a new part for the rest of its
		// wait.
		least = min(max(reply.RetryAfter, time.Second), holdOffPoll, c.waitsUntil-now)
		c.consecutiveFailures, c.part = 0, nil
	case reply.foreign:
		least = clock.Never
		for _, n := range c.t.nodes {
			least = min(least, max(0, c.pushbackUntil(n)-reply.received))
		}
	case reply.Code == "restoring" || reply.Status == http.StatusTooManyRequests:
		least = reply.RetryAfter
	case reply.Code == "grant_ended":
		c.part = nil
	}
	// If every node has failed, and no open request can still succeed, two failures are fatal: the
	// events that a watcher asks for are gone, or every endpoint is misconfigured. A retry would
	// change neither.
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

// isMisconfigured returns true if the last failure at every node looks permanent, such as an
// untrusted certificate or a proxy's 404. If the call has been queued, or has lasted longer than
// the client's timeout, the same failures more likely come from a proxy that restarts, and it
// returns false.
func (c *call) isMisconfigured(now time.Duration) bool {
	for _, failure := range c.failedAt {
		if !failure.looksPermanent() {
			return false
		}
	}
	return c.queuedUntil == 0 && now < c.began+c.t.config.Timeout
}

// withCauses adds the failures of the other endpoints to a reply, each cause once.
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
			reply.Others += "; " + n.endpoint.url + ": " + cause
		}
	}
	return reply
}

// restart continues the call under a new client id, after the cluster has rejected the old id or
// number. The cluster cannot match the new attempts with the earlier ones, so the call ends instead
// if a second application would do harm.
func (c *call) restart(reply *Reply) {
	c.Operation.restart()
	// If an earlier attempt may have been applied, repeating an extend could add its time twice.
	// Repeating an acquire or a release is safe, because a uuid acquires and releases a lock only
	// once.
	if c.Path == Extend && (c.uncertain || c.reached) {
		c.end(Reply{Code: OutcomeUnknown, Message: "the outcome of an earlier attempt is unknown"})
		return
	}
	c.abandonAll()
	c.reached, c.forgotten = false, c.uncertain
	c.mismatched = c.mismatched || reply.Code == mismatch
}

// backoff returns the upper limit of the next retry delay. It doubles with each failure. It stays
// low while the cluster keeps the call's position, and below half of the remaining time, so that
// the retry can still be answered.
func (c *call) backoff() time.Duration {
	limit := min(backoffFirst/2<<min(c.consecutiveFailures, 10), backoffMax)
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
		// Suppose that the first attempt got no response, and the second got no_leader. That error
		// says that nothing was done, but the first attempt may have taken effect. The call reports
		// an unknown outcome instead.
		reply.Message = "an earlier attempt may have taken effect; the last one got " + reply.Code
		reply.Code, reply.Status = OutcomeUnknown, http.StatusGatewayTimeout
	}
	return reply
}

// awaitToken turns a 401 into a temporary failure, because the provider may return a fresh token.
// If a token newer than the call's first refused token gets 401 too, the credentials are wrong, and
// the 401 stays final.
func (c *call) awaitToken(version int, reply *Reply) {
	cause := c.t.provider.refuse(version)
	if c.refusedVersion = cmp.Or(c.refusedVersion, version); version <= c.refusedVersion {
		reply.Code, reply.Status, reply.Cause = unauthorized, 0, cause
	}
}

// awaitBody gives an accepted release a little time beyond its time limit. A serverless function is
// often frozen right after the acceptance. When it resumes, its timers fire before it reads the
// body that arrived meanwhile, and a successful release would time out. The application has already
// returned, so the extra time delays no caller.
func (c *call) awaitBody() {
	select {
	case <-c.Accepted:
	default:
		return
	}
	select {
	case <-c.done:
	case <-c.t.open.Done():
	case <-time.After(releaseHedgeDelay):
	}
}

// part is the share of a wait that one operation number covers. The server limits the wait of one
// operation, so a wait of 25 minutes with a limit of 10 minutes has three overlapping parts. Other
// calls have one part.
type part struct {
	body   []byte
	window time.Duration
	end    clock.Moment // The earliest moment at which the server ends it. Zero for the last part.
}

// endsWithin returns true if the part is not the last, and may end within d.
func (p *part) endsWithin(d time.Duration) bool { return p.end != clock.Moment{} && p.end.Left() <= d }

// advancePart begins the next part if it is due.
func (c *call) advancePart(now time.Duration) {
	switch {
	case c.WindowMax == 0:
		if c.part == nil {
			c.part = &part{body: c.Body, window: c.Window}
		}
		return
	case c.last == nil: // The first request.
	case c.part == nil || c.part.endsWithin(renewBefore):
		c.Operation.renew()
	case now >= c.waitsUntil && c.part.window > 0 && now+c.part.window > c.expires:
		// The wait has run out, but the body still asks for the whole window. A node that has not
		// seen the operation, as after an outage, would start that window now, and respond after
		// the call's time limit. So a new operation without a wait replaces it.
		c.Operation.Supersede()
	default:
		return
	}
	c.part = c.newPart(max(0, c.waitsUntil-now))
}

// newPart returns the next part of a wait of which rest is left.
func (c *call) newPart(rest time.Duration) *part {
	p := &part{window: min(rest, c.WindowMax)}
	if rest > c.WindowMax {
		p.end = clock.Now().Deadline(c.WindowMax)
	}
	windowMs := int64((p.window + time.Millisecond - 1) / time.Millisecond)
	attempts := (windowMs + retryDelayMaxMs - 1) / retryDelayMaxMs
	body := append(make([]byte, 0, len(c.Body)+retryFieldsMax), c.Body[:len(c.Body)-1]...)
	body = strconv.AppendInt(append(body, `,"retryAttempts":`...), attempts, 10)
	if attempts > 0 {
		body = strconv.AppendInt(append(body, `,"retryDelay":`...), (windowMs+attempts-1)/attempts, 10)
	}
	p.body = append(body, '}')
	return p
}

// limitWaitingRequests closes the oldest requests of an acquire that has too many.
//
// Once the wait has run out, the call hedges after each hedge delay. On a link with a round trip of
// 6 s, each request would then be closed before its response arrives. If the application has raised
// the timeout to allow for such a link, the oldest request therefore stays open, and the second
// oldest is closed.
func (c *call) limitWaitingRequests(now time.Duration) {
	surplus := 0
	if now >= c.waitsUntil && c.t.config.Timeout > requestMax {
		surplus = 1
	}
	for len(c.open) > waitingRequestsMax {
		c.open[surplus].abandon()
	}
}

// reconnect makes the node's next request open a new connection, if a repeated attempt has failed.
// A load balancer may have tied the old connection to a broken backend. Handshakes are expensive,
// so with n nodes each reconnects at most once in n intervals.
func (c *call) reconnect(n *node, interval time.Duration) {
	if now := clock.Mono(); c.sent > 1 && now >= n.reconnectAt {
		n.reconnectAt = now + interval*time.Duration(len(c.t.nodes))
		n.needsNewConn.Store(true)
	}
}
