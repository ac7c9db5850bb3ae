package transport

import (
	"strconv"
	"time"

	"evermind.sh/evermind/internal/clock"
)

const (
	// A long wait is renewed this long before it would time out on the server.
	renewBefore = 40 * time.Second
	// The longest retry delay that the server allows. Fewer retries use less licence quota.
	retryDelayMaxMs = 60_000
	// An upper bound of the bytes of the retry fields.
	retryFieldsMax = 48
)

// part is the share of a wait that one operation number covers. Other calls have one part.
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
		// After an outage the server starts the window again, and would respond too late.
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
