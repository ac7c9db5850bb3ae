package transport

import (
	"crypto/tls"
	"math"
	"net/http"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"evermind.sh/evermind/internal/clock"
)

// node is one address of an endpoint.
type node struct {
	endpoint *endpoint
	address  netip.Addr // Zero if the node stands for the endpoint's host, as it is written.
	lanes    [laneCount]*lane
	pool     *http.Transport
	// A semaphore for the dials whose request was closed. Some must continue, or callers with short
	// deadlines would never connect. If all did, dials that hang would use up the open files.
	spareDials chan struct{}
	// The longest life of a request of a lane. It ends only the dials that have outlived their request.
	dialMax time.Duration
	// The next request closes the idle connections first.
	needsNewConn atomic.Bool
	// The client certificate at the time of the last request.
	certificate atomic.Pointer[tls.Certificate]

	markedAt    time.Duration // The monotonic time at which it was last marked as slow, or 0.
	reconnectAt time.Duration // The monotonic time from which a failing call may set needsNewConn.
	kept        int           // The number of late renewals that stay open. See [exchange.keep].
	isRemoved   bool
}

func (t *Transport) newNode(e *endpoint, address netip.Addr) *node {
	n := &node{endpoint: e, address: address, spareDials: make(chan struct{}, spareDialsMax)}
	n.dialMax = max(keptAgeMax, t.config.Timeout)
	n.pool = n.newPool(&t.config)
	for kind := range laneCount {
		n.lanes[kind] = &lane{t: t, node: n, kind: kind}
	}
	return n
}

// isUnresolved returns true if the node stands for a name whose addresses are not known yet.
func (n *node) isUnresolved() bool { return n.endpoint.isName && !n.address.IsValid() }

// send queues an attempt in its lane, or sends it at once if it has a connection of its own.
func (n *node) send(a *attempt) {
	c := a.call
	if c.mayBeQueued() || c.mayWait() && a.alone && !a.costsToken() {
		a.prepare(clock.Mono())
		c.t.tasks.Go(n.lanes[waits].newExchange([]*attempt{a}, false).run)
	} else {
		n.lanes[c.lane].push(a)
	}
}

func (n *node) reroute() {
	for _, l := range n.lanes {
		l.reroute()
	}
}

func (t *Transport) hasSoleNode() bool { return len(t.nodes) == 1 && !t.nodes[0].isUnresolved() }

// route sends an attempt to the best node for its call.
func (t *Transport) route(a *attempt) {
	if a.isObsolete(clock.Mono()) {
		return
	}
	start := slices.Index(t.nodes, t.current)
	if last := a.call.last; last != nil && last.isRemoved {
		start = t.firstOf(last.endpoint) + 1
	} else if last != nil {
		start = slices.Index(t.nodes, last) + 1
	} else if a.call.isLongPoll() {
		start = slices.Index(t.nodes, t.watched)
	}
	var n *node
	if a.call.renewal == nil {
		n = t.best(start, a.call.penalty)
	} else if n = a.call.renewal.choose(start); n == nil {
		return
	}
	// DNS may be down by the time that a holder needs another node.
	for _, other := range t.nodes {
		if other.isUnresolved() {
			t.resolve(other.endpoint)
		}
	}
	n.send(a)
}

// best returns a node with the lowest penalty: the first from the index start on that is not slow,
// or else the least recently marked.
func (t *Transport) best(start int, penalty func(*node) int) *node {
	var best *node
	var lowest int
	for i := range t.nodes {
		n := t.nodes[(start+i)%len(t.nodes)]
		if p := penalty(n); best == nil || p < lowest || p == lowest && n.markedAt < best.markedAt {
			best, lowest = n, p
		}
	}
	return best
}

// penalty is above 0 if the call itself has a reason to avoid a node.
func (c *call) penalty(n *node) int {
	if clock.Mono() < c.throttledUntil(n) {
		return math.MaxInt
	}
	if c.gone != nil && c.failedAt[n] != nil {
		return 1
	}
	return c.requestsAt(n)
}

// throttledUntil returns the end of the Retry-After with which a node's proxy has throttled the call, or 0.
func (c *call) throttledUntil(n *node) time.Duration {
	if failure := c.failedAt[n]; failure != nil && failure.foreign && failure.Status == http.StatusTooManyRequests {
		return failure.received + failure.RetryAfter
	}
	return 0
}

func (c *call) requestsAt(n *node) (count int) {
	for _, a := range c.open {
		if a.exchange.lane.node == n {
			count++
		}
	}
	return count
}

// reconnect gives a call that keeps failing a new connection, on average at most once in each
// interval. A load balancer may have tied the old connection to a broken backend.
func (c *call) reconnect(n *node, interval time.Duration) {
	if now := clock.Mono(); c.sent > 1 && now >= n.reconnectAt {
		n.reconnectAt = now + interval*time.Duration(len(c.t.nodes))
		n.needsNewConn.Store(true)
	}
}

// markSlow moves new and queued calls away from a node.
func (t *Transport) markSlow(n *node) {
	n.markedAt = clock.Mono()
	t.current = t.best(slices.Index(t.nodes, t.current), func(*node) int { return 0 })
	t.resolve(n.endpoint)
	if len(t.nodes) > 1 {
		n.reroute()
	}
}

// markResponsive clears the mark of a node. After a late response the node stays slow, but comes
// before the other slow nodes, which may hang.
func (t *Transport) markResponsive(n *node, isLate bool) {
	if n.markedAt == 0 {
		return
	}
	n.markedAt = 0
	if isLate {
		n.markedAt = time.Nanosecond
	}
	for _, other := range t.nodes {
		if other.markedAt > n.markedAt {
			other.reroute()
		}
	}
}

// MoveOn moves later calls away from a busy node, at most once a minute.
func (t *Transport) MoveOn() {
	t.mu.Lock()
	defer t.mu.Unlock()
	// The other nodes may be busy too, or unreachable.
	if now := clock.Mono(); now >= t.nextMove {
		t.nextMove = now + time.Minute
		t.search.next = t.nextMove // A client that returned to the node could not leave it again.
		t.markSlow(t.current)
	}
}
