package transport

import (
	"math/rand/v2"
	"strconv"
	"time"

	"evermind.sh/evermind/internal/clock"
)

const (
	// A call fails after this time without success.
	troubleMax = 30 * time.Second
	// The first and the highest limit of a retry delay. The limit doubles after each failure.
	backoffFirst, backoffMax = 50 * time.Millisecond, 2 * time.Second
	// A long wait is renewed this long before it would time out on the server.
	renewBefore = 40 * time.Second
	// The longest retry delay that the server allows. Fewer retries use less licence quota.
	retryDelayMaxMs = 60_000
)

// backoff decides whether and when a call is tried again. The zero value has seen no failure.
type backoff struct {
	since    time.Duration // The monotonic time at which the failures began, or 0.
	failures int
}

func (b *backoff) failingSince(since time.Duration) {
	if b.since == 0 {
		b.since = since
	}
}

// next returns the delay before the next attempt, with full jitter, or false to give up.
func (b *backoff) next(now, least time.Duration) (time.Duration, bool) {
	delay := least + rand.N(min(backoffFirst<<min(b.failures, 10), backoffMax))
	b.failures++
	return delay, now+delay < b.since+troubleMax
}

// part is the share of a wait that one operation number covers.
type part struct {
	// The earliest moment at which the server can end the part. Zero for the last part.
	end clock.Moment
}

// nextPart returns the next part of a wait of which rest is left, and its request body.
func nextPart(call *Call, rest time.Duration) (part, []byte) {
	var next part
	if rest > call.WindowMax {
		next.end = clock.Now().Deadline(call.WindowMax)
	}
	spanMs := int64((min(max(rest, 0), call.WindowMax) + time.Millisecond - 1) / time.Millisecond)
	attempts := (spanMs + retryDelayMaxMs - 1) / retryDelayMaxMs
	body := append(make([]byte, 0, len(call.Body)+48), call.Body[:len(call.Body)-1]...)
	body = strconv.AppendInt(append(body, `,"retryAttempts":`...), attempts, 10)
	if attempts > 0 {
		body = strconv.AppendInt(append(body, `,"retryDelay":`...), (spanMs+attempts-1)/attempts, 10)
	}
	return next, append(body, '}')
}

// endsWithin returns true if the part is not the last, and may end within d.
func (p part) endsWithin(d time.Duration) bool { return p != part{} && p.end.Left() <= d }
