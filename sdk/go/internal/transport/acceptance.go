package transport

import (
	"encoding/json"
	"net/http"
	"slices"
	"time"
)

// The preference of RFC 7240. See "Accepted releases" in docs/reference/clients.md.
const respondAsync = "respond-async"

func (e *exchange) prefersAsync() bool {
	return e.isWait() || slices.ContainsFunc(e.attempts, func(a *attempt) bool { return a.prefersAsync })
}

// reportAcceptance notifies the calls that asked for it, and returns true, if the head of a response is
// an acceptance. The calls continue until they have an outcome. The caller does not hold the mutex.
func (e *exchange) reportAcceptance(response *http.Response) bool {
	t := e.lane.t
	if response.StatusCode != http.StatusAccepted || response.Header.Get("Preference-Applied") != respondAsync ||
		!t.cluster.admit(response) {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	e.isAccepted = true
	for _, a := range e.attempts {
		if a.prefersAsync && !a.call.ended {
			close(a.call.Accepted)
		}
	}
	return true
}

// awaitBody gives an accepted call some time beyond its limit, for which its caller does not wait. In a
// process that was frozen, timers fire before the body is read.
func (c *call) awaitBody() {
	select {
	case <-c.Accepted:
	default:
		return
	}
	select {
	case <-c.done:
	case <-c.t.open.Done():
	case <-time.After(releaseHedge):
	}
}

// deferredStatus returns the status that belongs to the body of a 202. If the body does not tell, the
// outcome is unknown.
func deferredStatus(body []byte) int {
	var outcome struct {
		Acquired, Released bool
		Status             int
	}
	err := json.Unmarshal(body, &outcome)
	switch {
	case err == nil && (outcome.Acquired || outcome.Released):
		return http.StatusOK
	case err == nil && outcome.Status >= 400:
		return outcome.Status
	}
	return http.StatusGatewayTimeout
}
