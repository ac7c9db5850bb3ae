package evermind

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"evermind.sh/evermind/internal/clock"
)

// The most unconfirmed releases that ask for an acceptance. Further calls wait for the commit.
const asyncReleasesMax = 4096

// asyncRelease is the progress of a release whose caller returns when the leader has accepted it. See
// "Accepted releases" in docs/reference/clients.md.
type asyncRelease struct {
	keys            []string
	accepted, ended chan struct{}
	// The leader that accepted the release has also decided it, so no later acquire overtook it. It is
	// valid once ended is closed.
	keptOrder bool
}

// asyncReleases has the asynchronous releases of a client that have not ended.
type asyncReleases struct {
	mu    sync.Mutex
	count int
	byKey map[string][]*asyncRelease
}

// begin returns nil if there are too many releases.
func (rs *asyncReleases) begin(keys []string) *asyncRelease {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.count >= asyncReleasesMax {
		return nil
	}
	rs.count++
	r := &asyncRelease{keys: keys, accepted: make(chan struct{}), ended: make(chan struct{})}
	for _, key := range keys {
		rs.byKey[key] = append(rs.byKey[key], r)
	}
	return r
}

func (rs *asyncReleases) end(r *asyncRelease) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.count--
	for _, key := range r.keys {
		rs.byKey[key] = slices.DeleteFunc(rs.byKey[key], func(other *asyncRelease) bool { return other == r })
		if len(rs.byKey[key]) == 0 {
			delete(rs.byKey, key)
		}
	}
	close(r.ended)
}

// accepted returns the accepted releases of any of keys.
func (rs *asyncReleases) accepted(keys []string) (found []*asyncRelease) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, key := range keys {
		for _, r := range rs.byKey[key] {
			if isClosed(r.accepted) {
				found = append(found, r)
			}
		}
	}
	return found
}

// awaitOvertaken returns true if an acquire may have failed with err only because it overtook one of
// releases, which a new leader did not have. It waits for them until the monotonic time expires.
func (c *Client) awaitOvertaken(ctx context.Context, releases []*asyncRelease, err error, expires time.Duration) bool {
	refusal, ok := errors.AsType[*Error](err)
	if len(releases) == 0 || !ok || refusal.Code != "lock_held" && refusal.Code != "would_deadlock" {
		return false
	}
	limit := time.After(expires - clock.Mono())
	for _, r := range releases {
		select {
		case <-r.ended:
		case <-limit:
			return false
		case <-ctx.Done():
			return true // The second try reports the interruption, without a request.
		case <-c.transport.Draining():
			return true
		}
	}
	return slices.ContainsFunc(releases, func(r *asyncRelease) bool { return !r.keptOrder })
}

func isClosed(signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	default:
		return false
	}
}
