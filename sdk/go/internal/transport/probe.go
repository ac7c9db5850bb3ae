package transport

import (
	"context"
	"io"
	"net/http"
	"time"

	"evermind.sh/evermind/internal/clock"
)

// See "Leader preference" in docs/reference/clients.md.
const (
	// The consecutive responses without the leader's header after which the client probes.
	probeAfter = 10
	// The least time between two probes of a node, and the time limit of one.
	probeInterval, probeMax = 10 * time.Second, 2 * time.Second
	// The bytes of a probe's response that are read, so that its connection can be reused.
	probeBodyMax = 4 << 10
)

func isPreferred(response *http.Response) bool {
	return response.Header.Get("Evermind-Prefer") == "this-node"
}

// seekLeader counts the response of a node to lock operations, and probes the other nodes if due.
func (t *Transport) seekLeader(from *node, response *http.Response) {
	if isPreferred(response) {
		t.unpreferred = 0
		return
	}
	t.unpreferred++
	now := clock.Mono()
	if t.unpreferred < probeAfter || now < t.nextProbe || t.accepting.Err() != nil {
		return
	}
	t.unpreferred, t.nextProbe = 0, now+probeInterval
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
	response, err := n.lanes[general].checkReadiness(ctx)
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
func (l *lane) checkReadiness(ctx context.Context) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, l.node.endpoint.url+"/readyz", nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("User-Agent", l.t.config.UserAgent)
	response, err := l.roundTripper().RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, io.LimitReader(response.Body, probeBodyMax))
	return response, err
}
