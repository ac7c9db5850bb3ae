package transport

import (
	"context"
	"math/rand/v2"
	"net/http/httptrace"
	"slices"
	"sync"
	"time"

	"evermind.sh/evermind/internal/clock"
)

const (
	// A request leaves its lane after this time. Outside the renewals' lane, a longer timeout replaces it.
	requestMax = 5 * time.Second
	// The number of late renewals that a node keeps open, and the age at which they are closed too.
	keptMax    = 8
	keptAgeMax = 30 * time.Second
	// The time for the response to a long poll after its window.
	pollGrace = 1500 * time.Millisecond
)

// exchange is one HTTP request. Times are on the monotonic clock.
type exchange struct {
	lane     *lane
	attempts []*attempt
	isBatch  bool
	sent     clock.Moment
	// The version of the provider's token, or 0. Only the exchange's goroutine uses it.
	tokenVersion int
	// The context is cancelled only to abort the request. No parent refers to it.
	ctx    context.Context
	cancel context.CancelFunc

	timer            *time.Timer
	hedge            time.Duration // The shortest hedge delay of the calls.
	jitter           float64       // From 0 to 1. Its renewals share it, so that they share a batch again.
	lateAt, closesAt time.Duration
	abandoned        int // The attempts whose calls need no reply.
	isConnected      bool
	isAccepted       bool // The head has arrived before the outcome.
	isLate, ended    bool
	isKept           bool           // It has left its lane without being closed.
	callers          sync.WaitGroup // The calls that it has answered, until they return.
}

// newExchange takes a place in the lane for prepared attempts. The caller must run the exchange.
func (l *lane) newExchange(attempts []*attempt, isBatch bool) *exchange {
	e := &exchange{lane: l, attempts: attempts, isBatch: isBatch, sent: clock.Now(), hedge: clock.Never}
	first, now := attempts[0].call, e.sent.Mono
	// net/http reads values after the call has returned, when gin has already reused its context.
	values := context.Background()
	if l.t.config.Wrap != nil {
		values = context.WithoutCancel(first.ctx)
	}
	e.ctx, e.cancel = context.WithCancel(values)
	e.jitter = rand.Float64()
	l.exchanges++
	for _, a := range attempts {
		c := a.call
		a.exchange = e
		c.open, c.last = append(c.open, a), l.node
		c.sent++
		e.hedge = min(e.hedge, c.hedgeDelay())
		if c.renewal != nil {
			c.renewal.sent(e)
		}
	}
	switch {
	case l.kind == renewals:
		e.lateAt, e.closesAt = now+e.hedge, now+requestMax
	case l.kind != waits:
		e.lateAt, e.closesAt = now+e.hedge, now+max(requestMax, l.t.config.Timeout)
	case first.isLongPoll():
		// There is no hedge, because each request counts against the server's limit on watchers.
		e.closesAt = now + first.Window + pollGrace
		e.lateAt = e.closesAt
	default:
		first.limitWaitingRequests(now)
		e.lateAt, e.closesAt = e.waitLateAt(now), clock.Never
	}
	e.timer = time.AfterFunc(min(e.lateAt, e.closesAt)-now, e.overdue)
	return e
}

// isWait returns true if the request is an acquire that may wait.
func (e *exchange) isWait() bool { return e.lane.kind == waits && !e.attempts[0].call.isLongPoll() }

// isAwaited returns true if a call still needs the response. A renewal's request can outlive its calls.
func (e *exchange) isAwaited() bool {
	return slices.ContainsFunc(e.attempts, func(a *attempt) bool { return slices.Contains(a.call.open, a) })
}

// connected sets the time of sending, before any of the request is written. In a process with many
// busy goroutines, each round trip of a handshake takes seconds. They must not count against the
// renewed lease.
func (e *exchange) connected(httptrace.GotConnInfo) {
	e.lane.t.mu.Lock()
	defer e.lane.t.mu.Unlock()
	if !e.isConnected {
		e.isConnected, e.sent = true, clock.Now()
	}
}

// overdue hedges the calls of an unanswered request, and finally closes the request. It recurs
// while the request is late, so that no attempt stays queued behind requests that hang.
func (e *exchange) overdue() {
	t := e.lane.t
	t.mu.Lock()
	defer t.mu.Unlock()
	if e.ended || e.ctx.Err() != nil {
		return
	}
	now := clock.Mono()
	if e.isAccepted && !e.isLate && now >= e.lateAt+e.hedge {
		// The process was frozen. The body, or a heartbeat, has probably arrived meanwhile.
		e.lateAt, e.closesAt = now+e.hedge, max(e.closesAt, now+requestMax)
	}
	if now >= e.lateAt || now >= e.closesAt {
		e.markLate()
		e.lateAt = now + e.hedge
		if now >= e.closesAt && !e.keep() {
			e.cancel()
			return
		}
		for _, a := range e.attempts {
			if a == a.call.newest {
				a.call.hedge()
			}
		}
	}
	e.timer.Reset(min(e.lateAt, e.closesAt) - now)
}

// keep takes a request out of the renewals' lane instead of closing it, and returns false if it may not.
// On a slow link every renewal is late, and looks like one whose connection is dead.
func (e *exchange) keep() bool {
	l, n := e.lane, e.lane.node
	if l.kind != renewals || e.isKept || n.kept >= keptMax {
		return false
	}
	n.kept++
	e.isKept = true
	e.closesAt += keptAgeMax - requestMax
	e.lateAt = e.closesAt
	l.exchanges--
	for _, a := range e.attempts {
		if r := a.call.renewal; r != nil && slices.Contains(a.call.open, a) {
			failure := unanswered
			failure.received = clock.Mono()
			r.receive(a, &failure)
		}
	}
	if l.hasQueue() {
		l.startSender()
	}
	return true
}

// markLate moves later requests away from the exchange's node and its idle connections.
func (e *exchange) markLate() {
	// The node may have answered the request's calls on another connection, which is still good.
	isNews := !e.isLate && e.isAwaited()
	if isNews && (e.isConnected || e.lane.kind != renewals) {
		// A NAT may have dropped the idle connections too, or a load balancer may lead them to the
		// same node. Closing them would also abort a handshake for which a renewal is waiting.
		e.lane.node.needsNewConn.Store(true)
	}
	isSlow := true
	if e.isWait() {
		isSlow = e.isAccepted && !e.isLate
	} else if e.lane.kind == renewals {
		isSlow = isNews || e.lane.hasQueue()
	}
	e.isLate = true
	if isSlow {
		e.lane.t.markSlow(e.lane.node)
	}
}

// run sends the request, and passes the replies to the calls. The caller does not hold the mutex.
func (e *exchange) run() {
	t := e.lane.t
	if e.lane.kind == renewals { // The request can outlive its calls.
		defer context.AfterFunc(t.accepting, e.cancel)()
		defer e.cancel() // Its dial may still be in progress, if it has used another connection.
	}
	response, replies := e.send()
	t.mu.Lock()
	defer t.mu.Unlock()
	e.ended = true
	e.timer.Stop()
	if e.isKept {
		e.lane.node.kept--
	} else {
		e.lane.exchanges--
	}
	e.judgeNode(replies)
	if response != nil && !e.isAccepted && e.attempts[0].call.Path == Acquire {
		t.seekLeader(e.lane.node, response)
	}
	e.callers.Add(1) // Until all replies are delivered.
	defer e.callers.Done()
	if e.isBatch && e.lane.kind != renewals {
		t.waking.Store(&e.callers)
	}
	now := clock.Mono()
	retries := map[time.Duration][]*attempt{} // By their least delay.
	for i, a := range e.attempts {
		if !a.detach() {
			continue
		}
		reply := &replies[i]
		reply.received = now
		reply.Sent = e.sent
		if least, retry := a.call.receive(a, reply); retry {
			retries[least] = append(retries[least], a.call.next(reply))
		}
	}
	for least, attempts := range retries {
		t.retry(attempts, least)
	}
	if e.lane.hasQueue() {
		e.lane.startSender()
	}
}

// judgeNode records the outcome of the request for the choice of later nodes.
func (e *exchange) judgeNode(replies []Reply) {
	t, n := e.lane.t, e.lane.node
	failed := true
	for i := range replies {
		failed = failed && replies[i].blamesNode()
	}
	switch {
	case n.isRemoved:
		t.tasks.Go(n.pool.CloseIdleConnections)
	case replies[0].awaitsToken(): // The node got no request.
	case replies[0].repeat == batchRefused:
		e.lane.singlesUntil = clock.Mono() + singlesFor
	case !failed:
		if e.isLate {
			n.needsNewConn.Store(false) // The connection was only slow.
		}
		t.markResponsive(n, e.isLate)
	case e.ctx.Err() == nil:
		t.markSlow(n)
	}
}

// retry sends attempts after one delay with full jitter, so that they share a request again.
func (t *Transport) retry(attempts []*attempt, least time.Duration) {
	var sum time.Duration
	for _, a := range attempts {
		sum += a.call.backoff()
	}
	time.AfterFunc(least+rand.N(sum/time.Duration(len(attempts))), func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, a := range attempts {
			t.route(a)
		}
	})
}
