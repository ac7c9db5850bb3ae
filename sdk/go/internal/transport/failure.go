package transport

import (
	"net/http"
	"time"

	"evermind.sh/evermind/internal/clock"
)

// failed handles the failure of the newest attempt. It returns the delay before the next attempt,
// or false if the call ends with reply, which it may replace.
func (f *failover) failed(reply *Reply) (time.Duration, bool) {
	if reply.Status == http.StatusGone {
		gone := *reply
		f.gone = &gone
	}
	// No retry brings events back, or makes a certificate valid. A pending request may succeed.
	triedAll := f.tries >= len(f.t.endpoints.urls) && (f.older == nil || f.older.done.Load())
	if triedAll && reply.untrusted() && !f.uncertain && !f.reached {
		return 0, false
	}
	f.position = max(f.position+1, f.t.endpoints.current())
	f.t.endpoints.leave(f.newer.position)
	f.uncertain = f.uncertain || reply.Code == "operation_stale" || !reply.NotApplied()
	delay, retry := f.delay(reply)
	if f.gone != nil && (triedAll || !retry) {
		*reply = *f.gone
		return 0, false
	}
	if !reply.expired() {
		f.reached = f.reached || reply.Status != http.StatusMisdirectedRequest && !reply.neverSent()
		return delay, retry && (!f.Once || reply.NotApplied())
	}
	if f.Operation == nil {
		return 0, false
	}
	f.Operation.restart()
	// An extend must not be applied twice. A uuid acquires and releases a lock only once.
	if !retry || f.Path == Extend && (f.uncertain || f.reached) {
		*reply = Reply{Code: OutcomeUnknown, Message: "the outcome of an earlier attempt is unknown"}
		return 0, false
	}
	f.older.stop()
	f.older, f.tries, f.reached, f.forgotten = nil, 0, false, f.uncertain
	return delay, true
}

// delay returns the time until the next attempt, or false if the call has failed for too long.
func (f *failover) delay(reply *Reply) (time.Duration, bool) {
	now, since := clock.Mono(), f.newer.sent.Mono
	lasted, waiting := now-since, now < f.waitsUntil
	if waiting && (reply.foreign || reply.broken && lasted >= idleCutMin) {
		// A proxy that closes waiting requests will do so again, so overlap the next one earlier.
		f.overlapAfter = max(time.Second, min(f.overlapAfter, lasted*4/5))
	}
	if waiting && (reply.foreign || reply.broken) && lasted >= time.Second {
		// The request was probably queued, and time in the queue is no failure.
		f.backoff, since = backoff{}, now
	}
	// Retry-After counts only if it applies to every node. Other errors concern one node.
	var least time.Duration
	switch {
	case reply.Code == "restoring" && waiting:
		// Time in the hold-off after a restore counts as waiting. The next request gets a new body,
		// which waits only for the time that is left.
		least = min(max(reply.RetryAfter, time.Second), holdOffPoll, f.waitsUntil-now)
		f.backoff, f.body = backoff{}, nil
	case reply.Code == "restoring" || reply.Status == http.StatusTooManyRequests:
		least = reply.RetryAfter
	}
	f.backoff.failingSince(since)
	return f.backoff.next(now, least)
}
