package transport

import "time"

const (
	// The hedge delay of a release, and the longest first one of other calls.
	releaseHedge, firstHedgeMax = 400 * time.Millisecond, time.Second
	// The open requests of a call: one for each node, and these. An endpoint may be a load balancer, and a
	// healthy node may have lost a request.
	spareRequests = 2
)

// hedgeDelay returns the time after which the call's next request is late.
func (c *call) hedgeDelay() time.Duration {
	if c.renewal != nil {
		return c.renewal.interval
	}
	first := min(firstHedgeMax, c.t.config.Timeout/3)
	if c.lane == releases {
		first = releaseHedge
	}
	switch {
	case c.t.hasSoleNode():
		return 2 * first
	case c.lane != releases && c.hedges > 0:
		return first / 2
	}
	return first
}

// hedge adds a request, because the newest request is late. A renewal has its own timer.
func (c *call) hedge() {
	if c.Once || c.renewal != nil || !c.mayBeQueued() && len(c.open) >= len(c.t.nodes)+spareRequests {
		return
	}
	c.hedges++
	c.uncertain = true
	c.t.route(c.next(&unanswered))
}
