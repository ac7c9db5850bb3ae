package transport

import (
	"crypto/tls"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"evermind.sh/evermind/internal/clock"
)

// node is one address of an endpoint.
type node struct {
	endpoint *endpoint
	address  netip.Addr // Zero if the node stands for the endpoint's host, as it is written.
	queues   [priorityCount]*requestQueue
	pool     *http.Transport
	// A semaphore for the dials that continue after their request was closed. If a caller's
	// deadline is shorter than a handshake, and every dial ended with its request, that caller
	// would never connect. If every dial continued, dials that hang would use up the open files.
	spareDials chan struct{}
	// The time limit of a dial. A request of a request queue is closed by then, so the limit ends
	// only spare dials and the dials of waits.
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
	n.pool = n.newPool(&t.config, &t.keys)
	for p := range priorityCount {
		n.queues[p] = &requestQueue{t: t, node: n, priority: p}
	}
	return n
}

// isUnresolved returns true if the node stands for a name whose addresses are not known yet.
func (n *node) isUnresolved() bool { return n.endpoint.isName && !n.address.IsValid() }

// send adds an attempt to the request queue for its priority. Two kinds of wait bypass the queue:
// an acquire that may lose its position at the lock if it is delayed, and a wait that cannot be
// batched and needs no token.
func (n *node) send(a *attempt) {
	c := a.call
	if c.mayBeQueued() || c.mayWait() && a.alone && !a.costsToken() {
		a.prepare(clock.Mono())
		c.t.tasks.Go(n.queues[priorityWait].newExchange([]*attempt{a}, false).run)
	} else {
		n.queues[c.priority].push(a)
	}
}

func (n *node) reroute() {
	for _, q := range n.queues {
		q.reroute()
	}
}
