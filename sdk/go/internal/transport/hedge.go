package transport

import (
	"cmp"
	"time"

	"evermind.sh/evermind/internal/clock"
)

const (
	// The hedge delay of a release, and the longest first delay of other calls.
	releaseHedge, firstHedgeMax = 400 * time.Millisecond, time.Second
	// A waiting acquire sends its next request while the previous one is still open. Both share one
	// queue position, which therefore survives the failure of a node.
	overlapAfter, overlapAfterAlone = 12 * time.Second, 24 * time.Second
	// The time for which a replaced request stays open, so that its successor is queued first.
	handover = time.Second
	// The open requests of a waiting acquire: two that overlap, and one during its handover.
	waitingRequestsMax = 3
	// The open requests of another call: one for each node, and these. An endpoint may be a load
	// balancer, and a healthy node may have lost a request.
	spareRequests = 2
)

// hedgeDelay returns the time after which the call's next request is late.
func (c *call) hedgeDelay() time.Duration {
	fixed := c.Hedge
	if c.lane == releases {
		fixed = releaseHedge
	}
	first := cmp.Or(fixed, min(firstHedgeMax, c.t.config.Timeout/3))
	switch {
	case c.t.hasSoleNode():
		return 2 * first
	case fixed == 0 && c.hedges > 0:
		return first / 2
	}
	return first
}

// successorDelay returns the time after which the call's next waiting request gets a successor.
func (c *call) successorDelay() time.Duration {
	limit := cmp.Or(c.Overlap, clock.Never)
	switch {
	case c.t.hasSoleNode():
		return min(limit, overlapAfterAlone)
	case c.hedges == 0: // The lock may be free, and the node may hang.
		return c.hedgeDelay()
	}
	return min(limit, overlapAfter)
}

// hedge adds a request, because the newest request is late or has waited for a while.
func (c *call) hedge(isLate bool) {
	if c.Once || !c.mayBeQueued() && len(c.open) >= len(c.t.nodes)+spareRequests {
		return
	}
	c.hedges++
	c.uncertain = true
	if isLate {
		c.t.route(c.next(&unanswered))
		return
	}
	c.failures, c.failure, c.refusedVersion = 0, nil, 0
	if len(c.open) > 1 {
		replaced := c.open[0]
		time.AfterFunc(handover, func() {
			c.t.mu.Lock()
			defer c.t.mu.Unlock()
			replaced.abandon()
		})
	}
	c.t.route(c.next(nil))
}
