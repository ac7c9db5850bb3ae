package transport

import (
	"math/rand/v2"
	"time"

	"evermind.sh/evermind/internal/clock"
)

const (
	// The hedge delay of a release, the shortest one of a renewal, and the longest first one of other calls.
	releaseHedge, renewalHedgeMin, firstHedgeMax = 400 * time.Millisecond, 250 * time.Millisecond, time.Second
	// The open requests of a call: one for each node, and these. An endpoint may be a load balancer, and a
	// healthy node may have lost a request.
	spareRequests = 2
)

// hedgeDelay returns the time after which the call's next request is late.
func (c *call) hedgeDelay() time.Duration {
	if c.Deadline != 0 {
		// A hedge may cost a handshake, so the renewals of a fleet must not all hedge at once.
		left := max(0, c.Deadline-clock.Mono())
		return max(renewalHedgeMin, left/3+rand.N(left/6+1))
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

// hedge adds a request, because the newest request is late.
func (c *call) hedge() {
	if c.Once || !c.mayBeQueued() && len(c.open) >= len(c.t.nodes)+spareRequests {
		return
	}
	c.hedges++
	c.uncertain = true
	c.t.route(c.next(&unanswered))
}
