package transport

import "time"

// The size of the bucket, the time in which it gains a token, and the successes that earn one.
const tokensMax, tokenInterval, successesPerToken = 100, 100 * time.Millisecond, 10

// budget is the token bucket for retries and hedges (gRFC A6). The zero value is full.
type budget struct {
	fullAt time.Duration // The monotonic time at which the bucket is full again.
}

// delay returns the time until the bucket has a token, or 0 if it has one.
func (b *budget) delay(now time.Duration) time.Duration {
	return max(0, b.fullAt-now-(tokensMax-1)*tokenInterval)
}

func (b *budget) spend(now time.Duration) { b.fullAt = max(b.fullAt, now) + tokenInterval }

func (b *budget) earn() { b.fullAt = max(0, b.fullAt-tokenInterval/successesPerToken) }
