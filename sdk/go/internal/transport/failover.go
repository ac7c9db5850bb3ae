package transport

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"evermind.sh/evermind/internal/clock"
)

const (
	// Longer than any wait, and short enough to be added without an overflow.
	never = 100 * 365 * 24 * time.Hour
	// The server's 10 s for an outcome, plus 2 s for the network.
	defaultGrace = 12 * time.Second
	// The longest request, because proxies close idle requests.
	requestMax = 25 * time.Second
	// A waiting acquire sends its next request while the previous one is still open. Both share one
	// queue position, which therefore survives the failure of a node.
	overlapAfter, overlapAfterAlone = 12 * time.Second, 24 * time.Second
	// A connection that breaks after this time may have hit a proxy's idle timeout.
	idleCutMin = 4 * time.Second
	// The longest pause of a waiting acquire in a hold-off, which an operator may end early.
	holdOffPoll = 5 * time.Second
	// The time for which a replaced request stays open, so that its successor is queued first.
	handover = time.Second
)

// failover sends the attempts of one call. Times are on the monotonic clock.
type failover struct {
	Call
	t    *Transport
	ctx  context.Context
	wake chan struct{}

	waitsUntil, expires time.Duration
	overlapAfter        time.Duration
	backoff             backoff
	position            int
	part                part
	body                []byte
	hedges              int
	single              bool // Further attempts prefer single requests.

	// The two attempts that can decide the call, and a replaced attempt during its handover.
	newer, older, retired *attempt
	retirement            *time.Timer

	tries     int    // The attempts under this client id.
	uncertain bool   // An attempt may have taken effect.
	reached   bool   // An attempt under this client id may have reached the cluster.
	forgotten bool   // An attempt may have taken effect under a dropped client id.
	gone      *Reply // A 410 from a node that no longer has the requested events.
}

func newFailover(ctx context.Context, t *Transport, call Call) *failover {
	call.Window, call.Grace = min(call.Window, never), cmp.Or(call.Grace, defaultGrace)
	now := clock.Mono()
	f := &failover{
		Call: call, t: t, ctx: ctx, wake: make(chan struct{}, 1),
		waitsUntil: now + call.Window, expires: now + cmp.Or(call.Timeout, 2*never),
		overlapAfter: overlapAfter, position: t.endpoints.current(),
	}
	if len(t.endpoints.urls) == 1 {
		f.overlapAfter = overlapAfterAlone
	}
	return f
}

func (f *failover) run() Reply {
	for {
		if reply, ended := f.interrupted(); ended {
			return reply
		}
		f.send()
		first := f.await(f.patience())
		if first != nil && first.reply.final() && !first.reply.repeat && !first.lapsed() {
			return f.accept(first)
		}
		if reply, ended := f.interrupted(); ended {
			return reply
		}
		switch {
		case first == nil && clock.Mono() < f.waitsUntil+f.Grace:
			f.hedge()
		case first != nil && (first.reply.repeat || first.lapsed()):
			f.position, f.Alone = first.position, true
			if first == f.older {
				f.older = f.newer
			}
			if first.reply.Status == http.StatusAccepted || first.lapsed() {
				f.backoff = backoff{}
			}
		default:
			reply := unanswered()
			if first != nil {
				reply = first.reply
				// A single request may be waiting, and a batch cannot take its place.
				f.single = f.single || !first.batched
			}
			f.newer.stop()
			delay, retry := f.failed(&reply)
			if !retry {
				return reply
			}
			f.report(&reply, delay)
			// The older request may still succeed during the delay, but is only read after it.
			f.sleep(delay, nil)
		}
	}
}

func (f *failover) send() {
	now := clock.Now()
	if f.WindowMax == 0 {
		f.body = f.Body
	} else if f.body == nil || f.part.endsWithin(renewBefore) {
		rest := f.Window
		if f.newer != nil {
			rest = f.waitsUntil - now.Mono
			f.Operation.renew()
		}
		f.part, f.body = nextPart(&f.Call, rest)
	}
	a := &attempt{
		request:  request{base: f.t.endpoints.url(f.position), path: f.Path, body: f.body},
		position: f.position, sent: now, limit: min(f.Window+f.Grace, requestMax), part: f.part, wake: f.wake,
	}
	if f.Operation != nil {
		a.client, a.operation = f.Operation.headers()
	}
	f.newer = a
	f.tries++
	f.t.send(a, f.single, !f.Alone && batchOps[f.Path] != "")
}

// patience returns the time after which the newest attempt gets a successor.
func (f *failover) patience() time.Duration {
	// Each request of a watcher counts against the server's limit on watchers.
	if f.Once || f.Body == nil && f.Window > 0 {
		return never
	}
	patience := never
	if f.Window+f.Grace > requestMax {
		patience = f.overlapAfter
	}
	// One endpoint can stand for several nodes: another connection may reach another node.
	hedged := len(f.t.endpoints.urls) > 1 || f.Hedge > 0
	if hedged && (f.hedges == 0 || f.newer.sent.Mono >= f.waitsUntil) {
		patience = min(patience, cmp.Or(f.Hedge, time.Second)<<min(f.hedges, 10))
	}
	return patience
}

// await returns the attempt that decides the next step, or nil after patience or an interruption.
// A failure of the older attempt is ignored.
func (f *failover) await(patience time.Duration) *attempt {
	for end, woken := f.newer.sent.Mono+patience, true; ; woken = f.sleep(end-clock.Mono(), f.wake) {
		if f.newer.done.Load() {
			return f.newer
		}
		if a := f.older; a != nil && a.done.Load() && (a.reply.final() || a.reply.repeat) && !a.lapsed() {
			return a
		}
		if !woken {
			return nil
		}
	}
}

// lapsed returns true if a refusal only ends one part of a longer wait. That happens if the process
// was paused when the next part was due.
func (a *attempt) lapsed() bool { return a.reply.Code == "lock_held" && a.part.endsWithin(0) }

// sleep returns true if wake ended it, and false after d or an interruption.
func (f *failover) sleep(d time.Duration, wake <-chan struct{}) bool {
	timer := time.NewTimer(min(d, f.expires-clock.Mono()))
	defer timer.Stop()
	select {
	case <-wake:
		return true
	case <-timer.C:
	case <-f.ctx.Done():
	case <-f.closed():
	}
	return false
}

func (f *failover) closed() <-chan struct{} {
	if f.Timeout > 0 {
		return f.t.open.Done()
	}
	return f.t.draining
}

// interrupted returns the failure of a call that is cancelled, closed or past its timeout.
func (f *failover) interrupted() (Reply, bool) {
	if f.ctx.Err() != nil {
		return Reply{Code: Cancelled}, true
	}
	select {
	case <-f.closed():
		return Reply{Code: Closed, Message: "the client is closed"}, true
	default:
		return unanswered(), f.Timeout > 0 && clock.Mono() >= f.expires
	}
}

func (f *failover) accept(a *attempt) Reply {
	reply := a.reply
	reply.Forgotten = f.forgotten
	if reply.foreign {
		f.t.endpoints.leave(a.position)
		return reply
	}
	f.t.endpoints.stay(a.position)
	// Other refusals happen before the cluster records the client.
	recorded := reply.Code == "" || reply.Status == http.StatusNotFound ||
		reply.Status == http.StatusConflict || reply.Status == http.StatusLocked
	if recorded && f.Operation != nil {
		f.Operation.answered()
	}
	return reply
}

// hedge prepares an overlapping request: the newest one waits for its lock, or its node hangs.
func (f *failover) hedge() {
	if clock.Mono() < f.waitsUntil {
		f.backoff = backoff{}
	} else {
		f.backoff.failingSince(f.waitsUntil)
		overdue := unanswered()
		f.report(&overdue, 0)
		if len(f.t.endpoints.urls) == 1 {
			// Idle connections may lead to the same node.
			f.t.http.CloseIdleConnections()
		}
	}
	if f.older != nil {
		f.endHandover()
		f.retired, f.retirement = f.older, time.AfterFunc(handover, f.older.stop)
	}
	f.older = f.newer
	f.position = max(f.position+1, f.t.endpoints.current())
	f.hedges++
	// The unanswered request may be a stalled batch.
	f.uncertain, f.single = true, true
}

func (f *failover) endHandover() {
	if f.retired != nil {
		f.retirement.Stop()
		f.retired.stop()
	}
}

func (f *failover) stop() {
	f.newer.stop()
	f.older.stop()
	f.endHandover()
}

func (f *failover) report(reply *Reply, delay time.Duration) {
	if f.t.log != nil {
		path, _, _ := strings.Cut(f.Path, "?")
		f.t.log.InfoContext(f.ctx, "evermind: retrying a request", "endpoint", f.newer.base, "path", path,
			"code", reply.Code, "cause", reply.Cause, "delay", delay)
	}
}
