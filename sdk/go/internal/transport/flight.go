package transport

import (
	"context"
	"math/rand/v2"
	"net/http/httptrace"
	"sync"
	"time"

	"evermind.sh/evermind/internal/clock"
)

const (
	// A request of a lane is closed after this time, which frees its place.
	requestMax = 5 * time.Second
	// The time for the response to a long poll after its window.
	pollGrace = 1500 * time.Millisecond
)

// flight is one HTTP request. Times are on the monotonic clock.
type flight struct {
	lane     *lane
	attempts []*attempt
	isBatch  bool
	sent     clock.Moment
	// The version of the provider's token, or 0. Only the flight's goroutine uses it.
	tokenVersion int
	// The context is cancelled only to abort the request. No parent refers to it.
	ctx    context.Context
	cancel context.CancelFunc

	timer            *time.Timer
	hedge            time.Duration // The shortest hedge delay of the calls.
	lateAt, closesAt time.Duration
	abandoned        int // The attempts whose calls need no reply.
	isConnected      bool
	isAccepted       bool // The head has arrived before the outcome.
	isLate, ended    bool
	callers          sync.WaitGroup // The calls that it has answered, until they return.
}

// newFlight takes a place in the lane for prepared attempts. The caller must run the flight.
func (l *lane) newFlight(attempts []*attempt, isBatch bool) *flight {
	f := &flight{lane: l, attempts: attempts, isBatch: isBatch, sent: clock.Now(), hedge: clock.Never}
	first, now := attempts[0].call, f.sent.Mono
	// net/http reads values after the call has returned, when gin has already reused its context.
	values := context.Background()
	if l.t.config.RoundTripper != nil {
		values = context.WithoutCancel(first.ctx)
	}
	f.ctx, f.cancel = context.WithCancel(values)
	l.flights++
	for _, a := range attempts {
		c := a.call
		a.flight = f
		c.open, c.last = append(c.open, a), l.node
		c.sent++
		f.hedge = min(f.hedge, c.hedgeDelay())
	}
	switch {
	case l.kind != waits:
		f.lateAt, f.closesAt = now+f.hedge, now+requestMax
	case first.isLongPoll():
		// There is no hedge, because each request counts against the server's limit on watchers.
		f.closesAt = now + first.Window + pollGrace
		f.lateAt = f.closesAt
	default:
		first.keepOpen(waitingRequestsMax)
		f.lateAt, f.closesAt = f.waitLateAt(now), clock.Never
	}
	f.timer = time.AfterFunc(min(f.lateAt, f.closesAt)-now, f.overdue)
	return f
}

// isWait returns true if the request is an acquire that may wait.
func (f *flight) isWait() bool { return f.lane.kind == waits && !f.attempts[0].call.isLongPoll() }

// connected starts the request's time again, before any of it is written. In a process with many
// busy goroutines, each round trip of a handshake takes seconds. They must count neither against the
// renewed lease, nor against the time for the response.
func (f *flight) connected(httptrace.GotConnInfo) {
	f.lane.t.mu.Lock()
	defer f.lane.t.mu.Unlock()
	if !f.isConnected {
		f.isConnected, f.sent = true, clock.Now()
		f.closesAt = f.sent.Mono + requestMax
	}
}

// overdue hedges the calls of an unanswered request, and finally closes the request. It recurs
// while the request is late, so that no attempt stays queued behind requests that hang.
func (f *flight) overdue() {
	t := f.lane.t
	t.mu.Lock()
	defer t.mu.Unlock()
	if f.ended || f.ctx.Err() != nil {
		return
	}
	now := clock.Mono()
	if f.isAccepted && !f.isLate && now >= f.lateAt+f.hedge {
		// The process was frozen. The body, or a heartbeat, has probably arrived meanwhile.
		f.lateAt, f.closesAt = now+f.hedge, max(f.closesAt, now+requestMax)
	}
	if now >= f.lateAt || now >= f.closesAt {
		if !f.isLate && (f.isConnected || f.lane.kind != renewals) {
			// A NAT may have dropped the idle connections too, or a load balancer may lead them to the
			// same node. Closing them would also abort a handshake for which a renewal is waiting.
			f.lane.node.needsNewConn.Store(true)
		}
		if !f.isWait() || f.isAccepted && !f.isLate {
			t.markSlow(f.lane.node)
		}
		f.isLate, f.lateAt = true, now+f.hedge
		if now >= f.closesAt {
			f.cancel()
			return
		}
		for _, a := range f.attempts {
			if a == a.call.newest {
				a.call.hedge()
			}
		}
	}
	f.timer.Reset(min(f.lateAt, f.closesAt) - now)
}

// run sends the request, and passes the replies to the calls. The caller does not hold the mutex.
func (f *flight) run() {
	t := f.lane.t
	if f.lane.kind == renewals { // The request can outlive its calls.
		defer context.AfterFunc(t.accepting, f.cancel)()
	}
	response, replies := f.exchange()
	t.mu.Lock()
	defer t.mu.Unlock()
	f.ended = true
	f.timer.Stop()
	f.lane.flights--
	f.judgeNode(replies)
	if response != nil && !f.isAccepted && f.attempts[0].call.Path == Acquire {
		t.seekLeader(f.lane.node, response)
	}
	f.callers.Add(1) // Until all replies are delivered.
	defer f.callers.Done()
	if f.isBatch && f.lane.kind != renewals {
		t.waking.Store(&f.callers)
	}
	retries := map[time.Duration][]*attempt{} // By their least delay.
	for i, a := range f.attempts {
		if !a.detach() {
			continue
		}
		reply := &replies[i]
		reply.Sent = f.sent
		if least, retry := a.call.receive(a, reply); retry {
			retries[least] = append(retries[least], a.call.next(reply))
		}
	}
	for least, attempts := range retries {
		t.retry(attempts, least)
	}
	if f.lane.hasQueue() {
		f.lane.startSender()
	}
}

// judgeNode records the outcome of the request for the choice of later nodes.
func (f *flight) judgeNode(replies []Reply) {
	t, n := f.lane.t, f.lane.node
	failed := true
	for i := range replies {
		failed = failed && replies[i].blamesNode()
	}
	switch {
	case n.isRemoved:
		t.tasks.Go(n.pool.CloseIdleConnections)
	case replies[0].awaitsToken(): // The node got no request.
	case replies[0].repeat == batchRefused:
		f.lane.singlesUntil = clock.Mono() + singlesFor
	case !failed:
		if f.isLate {
			n.needsNewConn.Store(false) // The connection was only slow.
		}
		t.markResponsive(n, f.isLate)
	case f.ctx.Err() == nil:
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
