package main

import (
	"math"
	"time"

	"github.com/anishathalye/porcupine"
)

// noExpiry is the lease of a request with that field.
const noExpiry = math.MaxUint64

// A claim is one uuid at one lock.
type claim struct{ key, uuid string }

// A release is one operation, which several requests can repeat.
type release struct {
	claim
	idempotency string
}

// earliest keeps the first time of each key.
type earliest[K comparable] map[K]time.Duration

func (e earliest[K]) add(key K, at time.Duration) { e[key] = e.limit(key, at) }

func (e earliest[K]) limit(key K, at time.Duration) time.Duration {
	if first, ok := e[key]; ok {
		return min(first, at)
	}
	return at
}

// An index has the facts from other requests that are needed to interpret a response.
//
// A request without a response could be an operation that never returns, but each of those doubles
// the search. Instead, a lost release limits the time for which the grant is safe. A lost acquire
// or extend needs nothing: the model lets tokens skip values, and lets a lease last longer.
type index struct {
	driftPerMille int64
	lostReleases  earliest[claim]
	sessionCloses earliest[string]
	forced        earliest[uint64]
	acquires      map[claim]int
	grants        map[claim]int
	releases      map[release]int
	notExclusive  map[string]bool
}

func newIndex(h history, driftPerMille int64) index {
	x := index{
		driftPerMille: driftPerMille,
		lostReleases:  earliest[claim]{},
		sessionCloses: earliest[string]{},
		forced:        earliest[uint64]{},
		acquires:      map[claim]int{},
		grants:        map[claim]int{},
		releases:      map[release]int{},
		notExclusive:  map[string]bool{},
	}
	for _, forced := range h.Forced {
		if forced.IsImmediate {
			x.forced.add(forced.Token, forced.At)
		}
	}
	for _, r := range h.Records {
		for _, key := range r.locks() {
			x.add(r, claim{key, r.UUID})
		}
	}
	return x
}

func (x index) add(r record, c claim) {
	if r.Details.Options.Mode.name != "Exclusive" {
		x.notExclusive[c.key] = true
	}
	switch r.Op.name {
	case "Acquire":
		x.acquires[c]++
		if r.Reply.name == "Granted" {
			x.grants[c]++
		}
	case "Release":
		x.releases[release{c, r.Idempotency}]++
		if r.Reply.name == "Unknown" {
			x.lostReleases.add(c, r.Invoked)
		}
	case "SetLease":
		// The new lease may be shorter than other responses have promised.
		if leaseMs := r.Op.grant.LeaseMs; leaseMs != noExpiry && r.Reply.name != "Refused" {
			x.lostReleases.add(c, x.deadline(r, int64(leaseMs)))
		}
	case "Close", "ForceClose":
		if r.Op.name == "Close" || r.Op.grant.IsImmediate {
			x.sessionCloses.add(r.UUID, r.Invoked)
		}
	}
}

// observe interprets a response. It returns false if the model has no use for the response.
func (x index) observe(r record, c claim) (observation, bool) {
	o := observation{token: r.Reply.grant.Token, returned: r.Returned}
	switch r.Reply.name {
	case "Granted", "Extended":
		o.kind = held
		o.uuid = r.UUID
		o.safeUntil = x.safeUntil(r, c)
	case "Held":
		o.kind = held
	case "Free":
		o.kind = free
	case "Released":
		o.kind = released
		o.uuid = r.UUID
		mayHaveWaited := x.acquires[c] > min(x.grants[c], 1)
		isRepeated := r.Idempotency != "" && x.releases[release{c, r.Idempotency}] > 1
		mayBeElsewhere := len(r.Details.Options.AnyOf) > 0
		if mayHaveWaited || mayBeElsewhere || isRepeated || r.Details.Options.AfterMs > 0 {
			o.kind = maybeReleased
		}
	default:
		return o, false
	}
	return o, true
}

// safeUntil applies the rule of the specification: a client may rely on its lock until the time of
// its request + waited + expiresIn, less the clock drift.
func (x index) safeUntil(r record, c claim) time.Duration {
	grant := r.Reply.grant
	until := x.deadline(r, grant.WaitedMs+grant.ExpiresInMs)
	if session := r.Details.Options.Session; session != "" {
		until = x.sessionCloses.limit(session, until)
	}
	return x.forced.limit(grant.Token, x.lostReleases.limit(c, until))
}

// deadline returns the earliest time at which leaseMs of cluster time have passed since a request.
func (x index) deadline(r record, leaseMs int64) time.Duration {
	// Cluster time is truncated to whole milliseconds.
	lease := time.Duration(leaseMs-1) * time.Millisecond
	// Divide first: a year in nanoseconds, times 1000, would overflow.
	return r.Invoked + lease/time.Duration(1000+x.driftPerMille)*1000
}

// operations returns the history of each lock that clients request only as an exclusive lock.
func operations(h history, driftPerMille int64) map[string][]porcupine.Operation {
	x := newIndex(h, driftPerMille)
	byLock := map[string][]porcupine.Operation{}
	// The visualisation needs client numbers without gaps.
	clients := map[int]int{}
	for _, r := range h.Records {
		if _, ok := clients[r.Client]; !ok {
			clients[r.Client] = len(clients)
		}
		for _, key := range r.locks() {
			if o, ok := x.observe(r, claim{key, r.UUID}); ok && !x.notExclusive[key] {
				byLock[key] = append(byLock[key], porcupine.Operation{
					ClientId: clients[r.Client],
					Call:     int64(r.Invoked),
					Output:   o,
					Return:   int64(r.Returned),
				})
			}
		}
	}
	return byLock
}
