package transport

import (
	"cmp"
	"context"
	"slices"
	"time"

	"evermind.sh/evermind/internal/clock"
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
	// Operation numbers the call, and stays open after it. By default, a write has its own.
	Operation *Operation
	// Accepted makes the first request of a release ask for an acceptance. The channel is closed if the
	// leader accepts the release before the call has ended.
	Accepted chan struct{}
}

// call is a [CallSpec] in progress. Times are on the monotonic clock.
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

func (t *Transport) newCall(ctx context.Context, spec CallSpec) *call {
	c := &call{CallSpec: spec, route: routes[spec.Path], t: t, ctx: ctx, done: make(chan struct{})}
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
	return slices.ContainsFunc(c.open, func(a *attempt) bool { return a.exchange.lane.kind == waits })
}

// mayBeQueued returns true if the call may have a position in the queue of its lock.
func (c *call) mayBeQueued() bool {
	return c.mayWait() && (c.hasWaitingRequest() || clock.Mono() < c.queuedUntil)
}

func (c *call) end(reply Reply) {
	reply.Forgotten, reply.Unsent = c.forgotten, c.sent == 0
	c.reply, c.ended, c.newest = reply, true, nil
	if c.lane == renewals && reply.Code == "" {
		// The other requests may finish, because closing them would cost the next renewal a handshake.
		// Handshakes in progress are no longer needed.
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

// isObsolete returns true if an attempt must not be sent. The caller may not have woken up yet.
func (a *attempt) isObsolete(now time.Duration) bool {
	return a != a.call.newest || now >= a.call.expires || a.call.ctx.Err() != nil
}

// costsToken returns true if the attempt is subject to the retry budget.
func (a *attempt) costsToken() bool { return a.reason != nil && a.call.lane == general }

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
