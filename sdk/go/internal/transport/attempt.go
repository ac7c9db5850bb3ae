package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"evermind.sh/evermind/internal/clock"
)

// The largest response body in bytes. The server's pages and batches have about 1 MiB.
const responseMax = 16 << 20

// request is the content of one HTTP request, or of one operation in a batch.
type request struct {
	base, path        string
	client, operation string
	body              []byte
}

// attempt is one request of a call, sent once.
type attempt struct {
	request
	position int
	sent     clock.Moment
	limit    time.Duration
	part     part
	wake     chan<- struct{}

	// The sender writes reply and batched before it sets done.
	reply   Reply
	batched bool
	done    atomic.Bool

	mu      sync.Mutex
	stopped atomic.Bool
	cancel  context.CancelFunc // Set for a single request.
}

func (a *attempt) finish(reply Reply) {
	a.reply = reply
	a.reply.Sent = a.sent
	a.done.Store(true)
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// stop closes the connection of a single request. An operation stays in its batch.
func (a *attempt) stop() {
	if a == nil || a.done.Load() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stopped.Store(true)
	if a.cancel != nil {
		a.cancel()
	}
}

// sendSingle sends an attempt to the path of its operation, and waits for the response.
func (t *Transport) sendSingle(a *attempt) {
	ctx, cancel := context.WithTimeout(t.open, a.limit)
	defer cancel()
	a.mu.Lock()
	a.cancel = cancel
	a.mu.Unlock()
	if a.stopped.Load() {
		return
	}
	response, body, err := t.roundTrip(ctx, a.request)
	switch {
	case err == nil:
		seconds, _ := strconv.Atoi(response.Header.Get("Retry-After"))
		a.finish(t.redacted(parseReply(response.StatusCode, body, seconds)))
	case ctx.Err() != nil:
		a.finish(unanswered())
	default:
		a.finish(t.redacted(unreachable(a.base, err)))
	}
}

// roundTrip bypasses [http.Client], which would follow redirects. [http.Transport] repeats a POST
// only if none of it was written, provided that it has no Idempotency-Key header.
func (t *Transport) roundTrip(ctx context.Context, r request) (*http.Response, []byte, error) {
	method, contentType := http.MethodGet, ""
	if r.body != nil {
		method, contentType = http.MethodPost, "application/json"
	}
	outgoing, err := http.NewRequestWithContext(ctx, method, r.base+r.path, bytes.NewReader(r.body))
	if err != nil {
		return nil, nil, err
	}
	for _, header := range [...][2]string{
		{"Authorization", t.authorization},
		{"Content-Type", contentType},
		{"Evermind-Client", r.client},
		{"Evermind-Operation", r.operation},
		{"Evermind-Cluster", t.cluster.name()},
	} {
		if header[1] != "" {
			outgoing.Header[header[0]] = []string{header[1]}
		}
	}
	response, err := t.http.RoundTrip(outgoing)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	var body bytes.Buffer
	body.Grow(int(min(max(response.ContentLength, 0), responseMax)) + bytes.MinRead)
	if _, err := body.ReadFrom(io.LimitReader(response.Body, responseMax+1)); err != nil {
		return nil, nil, err
	}
	if body.Len() > responseMax {
		return nil, nil, errors.New("the response is larger than 16 MiB")
	}
	// The request was sent before the client moved to its cluster. A grant may have a lower token.
	if !t.cluster.admit(response) && response.StatusCode != http.StatusMisdirectedRequest {
		return nil, nil, errors.New("the response is from another cluster")
	}
	return response, body.Bytes(), nil
}
