package transport

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"time"

	"evermind.sh/evermind/internal/clock"
)

// See "Waiting" in docs/internals/client-protocol.md.
const (
	// A node sends a heartbeat each second. It is left after this silence, and up to the jitter more.
	silence, silenceJitter = 2500 * time.Millisecond, 500 * time.Millisecond
	// The first and the highest limit on silence if no node was heard, as behind a proxy that buffers.
	bufferedFirst, bufferedMax = 4 * time.Second, 16 * time.Second
	// The open requests of a waiting acquire.
	waitingRequestsMax = 3
)

// limitWaitingRequests closes the oldest requests of an acquire that has too many. Once the wait has run
// out, requests follow each other so quickly that none would be answered on a slow link. A caller who has
// raised the timeout therefore keeps the oldest.
func (c *call) limitWaitingRequests(now time.Duration) {
	surplus := 0
	if now >= c.waitsUntil && c.t.config.Timeout > requestMax {
		surplus = 1
	}
	for len(c.open) > waitingRequestsMax {
		c.open[surplus].abandon()
	}
}

// waitLateAt returns the time at which a waiting request is late, if it stays silent from now on. A node
// starts the window when the request arrives, so its heartbeats can outlast the wait.
func (e *exchange) waitLateAt(now time.Duration) time.Duration {
	c := e.attempts[0].call
	limit := c.hedgeDelay() // The lock may be free, and the node may hang.
	if doublings := c.hedges - max(1, len(c.t.nodes)-1); e.isAccepted {
		limit = silence + rand.N(silenceJitter)
	} else if doublings >= 0 {
		limit = min(bufferedFirst<<min(doublings, 2), bufferedMax)
	}
	return min(now+limit, max(e.sent.Mono, c.waitsUntil)+c.hedgeDelay())
}

// heard records that the node still has the exchange's acquire in the queue. The caller does not
// hold the mutex.
func (e *exchange) heard() {
	t, a := e.lane.t, e.attempts[0]
	t.mu.Lock()
	defer t.mu.Unlock()
	if e.ctx.Err() != nil {
		return
	}
	c, now := a.call, clock.Mono()
	c.queuedUntil = now + positionKept
	// The request for the next part must still be queued, and the last request of a wait must get its answer.
	if a.part == c.part && now < c.waitsUntil {
		c.leaveOrigin(e.lane.node)
		c.newest, c.last, c.hedges = a, e.lane.node, 0
		c.uncertain, c.failure, c.failedAt, c.refusedVersion = true, nil, nil, 0
		for _, other := range slices.Clone(c.open) {
			if other != a {
				other.abandon()
			}
		}
		if c.part.endsWithin(renewBefore) && now-e.sent.Mono >= time.Second {
			t.route(c.next(nil))
		}
	}
	e.isLate, e.lateAt = false, e.waitLateAt(now)
	e.timer.Reset(e.lateAt - now)
}

// heartbeats is a writer that gets the body of a waiting acquire as it arrives.
type heartbeats struct{ exchange *exchange }

func (h heartbeats) Write(data []byte) (int, error) {
	if len(bytes.TrimSpace(data)) == 0 {
		h.exchange.heard()
	}
	return len(data), nil
}

// leaveOrigin moves new calls to a node that has responded, if the call's first node has not. A waiting
// request without a head marks no node as slow, because a proxy may buffer it. A call from before a move
// must not undo the move.
func (c *call) leaveOrigin(to *node) {
	if c.origin == c.t.current && c.requestsAt(c.origin) > 0 && !to.isRemoved {
		c.t.current = to
	}
}
