package transport

import (
	"context"
	"io"
	"math/rand/v2"
	"net/http"
	"time"

	"evermind.sh/evermind/internal/clock"
)

// See "Leader preference" in docs/reference/clients.md.
const (
	// The client probes after this many responses to acquires, within this time, without the leader's header.
	probeAfter, probeWindow = 10, 10 * time.Second
	// The least time between two probes of a node, and the time limit of one.
	probeInterval, probeMax = 10 * time.Second, 2 * time.Second
	// Each search that fails doubles the interval, at most this often.
	probeDoublingsMax = 6
	// The bytes of a probe's response that are read, so that its connection can be reused.
	probeBodyMax = 4 << 10
)

func isPreferred(response *http.Response) bool {
	return response.Header.Get("Evermind-Prefer") == "this-node"
}

// leaderSearch decides when a client looks for the leader. Times are on the monotonic clock.
type leaderSearch struct {
	unpreferred int           // The consecutive responses without the leader's header.
	since       time.Duration // The time of the first of them.
	doublings   int
	next        time.Duration
}

// seekLeader counts the response of a node to acquires, and probes the other nodes if due.
func (t *Transport) seekLeader(from *node, response *http.Response) {
	s, now := &t.search, clock.Mono()
	if isPreferred(response) {
		s.unpreferred, s.doublings = 0, 0
		return
	}
	if s.unpreferred == 0 || now > s.since+probeWindow {
		s.unpreferred, s.since = 0, now
	}
	s.unpreferred++
	if s.unpreferred < probeAfter || now < s.next || t.accepting.Err() != nil {
		return
	}
	extra := probeInterval<<s.doublings - probeInterval
	s.unpreferred, s.next = 0, now+probeInterval+extra-rand.N(extra/2+1)
	s.doublings = min(s.doublings+1, probeDoublingsMax)
	for _, n := range t.nodes {
		if n != from {
			t.tasks.Go(func() { t.probe(n) })
		}
	}
}

// probe moves new calls to a node if it asks for them. The caller does not hold the mutex.
func (t *Transport) probe(n *node) {
	ctx, cancel := context.WithTimeout(t.accepting, probeMax)
	defer cancel()
	response, err := t.checkReadiness(ctx, n)
	if err != nil || response.StatusCode != http.StatusOK || !isPreferred(response) || t.cluster.isOther(response) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !n.isRemoved {
		t.current = n
		t.markResponsive(n, false)
	}
}

// checkReadiness sends GET /readyz without credentials. The body of the response is closed.
func (t *Transport) checkReadiness(ctx context.Context, n *node) (*http.Response, error) {
	ctx = context.WithValue(ctx, nodeKey{}, n)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, n.endpoint.url+"/readyz", nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("User-Agent", t.config.UserAgent)
	request.Header.Set("Accept-Encoding", "identity")
	response, err := t.sender.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, io.LimitReader(response.Body, probeBodyMax))
	return response, err
}
