package transport

import (
	"slices"
	"time"

	"evermind.sh/evermind/internal/clock"
)

type laneKind int

const (
	general laneKind = iota
	renewals
	releases
	// Requests that wait for a lock or an event never queue. The callers limit their number.
	waits
	laneCount
)

// The most requests in flight. For waits, the number beyond which an acquire starts in a batch.
var widths = [laneCount]int{general: 16, renewals: 4, releases: 4, waits: 16}

// lane bounds and queues one kind of request to one node. The node's lanes share its idle connections.
type lane struct {
	t    *Transport
	node *node
	kind laneKind

	// The queued attempts, oldest first. The throttled attempts need a token.
	ready, throttled []*attempt
	exchanges        int
	hasSender        bool // A sender has been started, and has not looked at the queue yet.
	awaitsToken      bool
	singlesUntil     time.Duration
}

func (l *lane) isFull() bool { return l.exchanges >= widths[l.kind] }

func (l *lane) hasQueue() bool { return len(l.ready)+len(l.throttled) > 0 }

func (l *lane) push(a *attempt) {
	if a.costsToken() {
		l.throttled = append(l.throttled, a)
	} else {
		l.ready = append(l.ready, a)
	}
	l.startSender()
}

func (l *lane) startSender() {
	if !l.hasSender && !l.isFull() {
		l.hasSender = true
		l.t.tasks.Go(l.send)
	}
}

// send sends one request.
func (l *lane) send() {
	if l.kind != renewals {
		l.t.awaitCallers()
	}
	l.t.mu.Lock()
	l.hasSender = false
	e := l.take()
	// With concurrent callers, the next sender starts even for an empty queue. The callers that run
	// before it then share its request, instead of starting a sender each.
	if e != nil && (l.hasQueue() || e.lane.exchanges > 1) {
		l.startSender()
	}
	l.t.mu.Unlock()
	if e != nil {
		e.run()
	}
}

// awaitCallers lets the callers of answered batches return. They are ready to run, and often make
// their next call at once. This keeps them in one batch, without a timer and without yielding to
// unrelated goroutines.
func (t *Transport) awaitCallers() {
	const batchesMax = 4 // Further batches may be answered meanwhile.
	for range batchesMax {
		if callers := t.waking.Load(); callers != nil {
			callers.Wait()
		}
	}
}

// take returns the next request, or nil if none can be sent now.
func (l *lane) take() *exchange {
	if l.isFull() {
		return nil
	}
	now := clock.Mono()
	b := batch{now: now, isRefused: now < l.singlesUntil}
	if delay := l.t.budget.delay(now); delay == 0 {
		l.throttled = b.fill(l.throttled)
	} else if len(l.throttled) > 0 && !l.awaitsToken {
		l.awaitsToken = true
		time.AfterFunc(delay, l.resume)
	}
	if len(b.attempts) > 0 {
		l.t.budget.spend(now)
	}
	l.ready = b.fill(l.ready)
	if len(b.attempts) == 0 {
		return nil
	}
	if len(b.attempts) > 1 || !b.attempts[0].call.mayWait() {
		return l.newExchange(b.attempts, len(b.attempts) > 1)
	}
	if waiting := l.node.lanes[waits]; b.isSingle || !waiting.isFull() {
		return waiting.newExchange(b.attempts, false)
	}
	// A batch never waits, so only an acquire whose lock is held will need a connection of its own.
	return l.newExchange(b.attempts, true)
}

// resume continues when the budget has a token, which another lane may take first.
func (l *lane) resume() {
	l.t.mu.Lock()
	defer l.t.mu.Unlock()
	now := clock.Mono()
	l.throttled = slices.DeleteFunc(l.throttled, func(a *attempt) bool { return a.isObsolete(now) })
	l.awaitsToken = false
	l.startSender()
}

// reroute moves each queued attempt to the node that is now best for it.
func (l *lane) reroute() {
	queued := append(l.throttled, l.ready...)
	l.throttled, l.ready = nil, nil
	for _, a := range queued {
		l.t.route(a)
	}
}
