package main

import (
	"fmt"
	"time"

	"github.com/anishathalye/porcupine"
)

// An observation is the information that one response gives about one lock.
type observation struct {
	kind  kind
	uuid  string
	token uint64
	// The earliest time at which the grant can end without an observed release.
	safeUntil time.Duration
	returned  time.Duration
}

type kind string

const (
	// A grant, an extension, or a read of a held lock. A read has no uuid.
	held kind = "held"
	// A read of a free lock.
	free kind = "free"
	// A release that must have ended a grant of its uuid.
	released kind = "released"
	// A release that may also have cancelled a wait, repeated an outcome, or been deferred.
	maybeReleased kind = "maybe released"
)

// A lock is the state of the model. It keeps the last fencing token while it is free.
type lock struct {
	isHeld    bool
	holder    string // Empty while only reads have shown the grant.
	token     uint64
	safeUntil time.Duration
}

// step returns whether an exclusive lock in this state allows the observation, and the next state.
func (l lock) step(o observation) (bool, lock) {
	mayBeFree := !l.isHeld || l.safeUntil <= o.returned
	switch o.kind {
	case held:
		if o.token != l.token {
			return mayBeFree && o.token > l.token, lock{true, o.uuid, o.token, o.safeUntil}
		}
		if l.holder == "" {
			l.holder = o.uuid
		}
		l.safeUntil = max(l.safeUntil, o.safeUntil)
		return l.isHeld && (o.uuid == "" || o.uuid == l.holder), l
	case free:
		return mayBeFree, lock{token: l.token}
	case released:
		return l.isHeld && l.holder == o.uuid, lock{token: l.token}
	case maybeReleased:
		if l.holder == o.uuid {
			l.safeUntil = 0
		}
		return true, l
	}
	panic("unknown kind " + o.kind)
}

var model = porcupine.Model{
	Init: func() any { return lock{} },
	Step: func(state, _, output any) (bool, any) {
		return state.(lock).step(output.(observation))
	},
	DescribeOperation: func(_, output any) string {
		o := output.(observation)
		return fmt.Sprintf("%s: uuid %q, token %d, safe until %v", o.kind, o.uuid, o.token, o.safeUntil)
	},
}
