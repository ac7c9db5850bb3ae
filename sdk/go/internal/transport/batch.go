package transport

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"runtime"
	"slices"
	"sync"
	"time"

	"evermind.sh/evermind/internal/clock"
)

const (
	// The server's limits for one batch.
	batchOperationsMax, batchBytesMax = 256, 64 << 10
	// An upper bound of the bytes of an operation besides its body and its operation header.
	framing = 100
	// A batch never waits for a lock, so it has failed after this time.
	stalledAfter = 2 * time.Second
	// The time for which an endpoint gets only single requests after a batch has failed.
	singlesFor = 10 * time.Second
	// Beyond this many single requests to one endpoint, hedges and retries share batches again.
	// Otherwise each of thousands of renewals would open connections while a node hangs.
	singlesMax = 128
	// The number of times that a sender yields to other goroutines: at most, and in a row without a
	// new request. One yield is not enough, because the scheduler sometimes resumes the sender first.
	yieldsMax, quietYields = 16, 2
)

var batchOps = map[string]string{
	Acquire: "acquire", Extend: "extend", Release: "release", KeepAlive: "keepAlive",
}

// lane separates the kinds of operations, because a batch is answered with its slowest operation.
type lane struct{ base, path string }

// batcher collects the requests of the goroutines that are ready to run. No request waits for a
// timer or for a response, so a stalled batch delays no later call.
type batcher struct {
	mu          sync.Mutex
	lanes       map[lane][]*attempt
	pausedUntil map[string]time.Duration
	singles     map[string]int // The single requests in progress that a batch could replace.
}

// send starts an attempt. It prefers a single request if alone is set, and insists on one unless the
// attempt is batchable. After Close it has no effect.
func (t *Transport) send(a *attempt, alone, batchable bool) {
	b, key := &t.batcher, lane{a.base, a.path}
	b.mu.Lock()
	defer b.mu.Unlock()
	alone = alone || a.sent.Mono < b.pausedUntil[a.base]
	// An acquire may be waiting, and a batch cannot take its place.
	if !batchable || alone && a.path == Acquire {
		t.requests.Go(func() { t.sendSingle(a) })
		return
	}
	if alone && b.singles[a.base] < singlesMax {
		b.singles[a.base]++
		t.requests.Go(func() {
			t.sendSingle(a)
			b.mu.Lock()
			defer b.mu.Unlock()
			b.singles[a.base]--
		})
		return
	}
	b.lanes[key] = append(b.lanes[key], a)
	if len(b.lanes[key]) == 1 {
		t.requests.Go(func() { t.flush(key) })
	}
}

// gather yields while other goroutines add to a lane, and then empties the lane.
func (b *batcher) gather(key lane) []*attempt {
	for yields, quiet, seen := 1, 0, 1; ; yields++ {
		runtime.Gosched()
		b.mu.Lock()
		attempts := b.lanes[key]
		if quiet++; len(attempts) > seen {
			quiet, seen = 0, len(attempts)
		}
		if quiet == quietYields || yields == yieldsMax || seen >= batchOperationsMax {
			delete(b.lanes, key)
			b.mu.Unlock()
			return attempts
		}
		b.mu.Unlock()
	}
}

func (t *Transport) flush(key lane) {
	rest := slices.DeleteFunc(t.batcher.gather(key), func(a *attempt) bool { return a.stopped.Load() })
	for len(rest) > 0 {
		count, size := 1, rest[0].size()
		for count < min(len(rest), batchOperationsMax) && size+rest[count].size() <= batchBytesMax {
			size += rest[count].size()
			count++
		}
		batch := rest[:count]
		if rest = rest[count:]; len(rest) > 0 {
			t.requests.Fork(func() { t.sendBatch(batch, size) })
		} else {
			t.sendBatch(batch, size)
		}
	}
}

func (r *request) size() int { return len(r.body) + len(r.operation) + framing }

type batchResult struct {
	Status     int             `json:"status"`
	Body       json.RawMessage `json:"body"`
	RetryAfter int             `json:"retryAfter"`
}

// sendBatch gives each attempt its own reply. No call fails because it was batched.
func (t *Transport) sendBatch(batch []*attempt, size int) {
	if len(batch) == 1 {
		t.sendSingle(batch[0])
		return
	}
	ctx, cancel := context.WithTimeout(t.open, stalledAfter)
	defer cancel()
	base := batch[0].base
	response, body, err := t.roundTrip(ctx, request{base: base, path: "/v1/batch", body: encode(batch, size)})
	results := make([]batchResult, 0, len(batch))
	valid := err == nil && response.StatusCode == http.StatusOK && json.Unmarshal(body, &results) == nil &&
		len(results) == len(batch) &&
		!slices.ContainsFunc(results, func(result batchResult) bool { return result.Status == 0 })
	if !valid {
		t.batcher.mu.Lock()
		t.batcher.pausedUntil[base] = clock.Mono() + singlesFor
		t.batcher.mu.Unlock()
	}
	for i, a := range batch {
		a.batched = true
		switch {
		case valid:
			reply := parseReply(results[i].Status, results[i].Body, results[i].RetryAfter)
			// After 202 the node keeps the queue position for a single request. A 429 may concern
			// only batches.
			reply.repeat = reply.Status == http.StatusAccepted || reply.Status == http.StatusTooManyRequests
			a.finish(t.redacted(reply))
		case err == nil && response.StatusCode/100 == 4:
			a.finish(Reply{repeat: true})
		case err == nil || ctx.Err() != nil:
			a.finish(unreachable(base, errors.New("a batch has no results")))
		default:
			a.finish(t.redacted(unreachable(base, err)))
		}
	}
}

// encode builds the body by hand, because the parts are JSON already or need no escaping.
func encode(batch []*attempt, size int) []byte {
	body := make([]byte, 0, size)
	for _, a := range batch {
		body = append(append(body, `,{"op":"`...), batchOps[a.path]...)
		if a.client != "" {
			body = append(append(body, `","client":"`...), a.client...)
			body = append(append(body, `","operation":"`...), a.operation...)
		}
		body = append(append(append(body, `","body":`...), a.body...), '}')
	}
	body[0] = '['
	return append(body, ']')
}
