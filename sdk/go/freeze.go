package evermind

import (
	"strings"
	"time"
)

// Freeze describes a freeze, which stops new grants on one key or on every key with a prefix.
type Freeze struct {
	// ID is the name by which an operator changes or removes the freeze.
	ID string
	// Key is the frozen key, without the client's prefix. If it is empty, Prefix is frozen.
	Key string
	// Prefix is the frozen prefix, without the client's prefix. If both are empty, all keys are frozen.
	Prefix string
	// Reason is the explanation that the operator has given.
	Reason string
	// Owner is the label of the operator, or empty.
	Owner string
	// ExpiresIn is the time until the freeze ends, or [Forever] if it lasts until it is removed.
	ExpiresIn time.Duration
}

// freezeView is the API's description of a freeze. Times are in ms.
type freezeView struct {
	ID, Key, Prefix, Reason, Owner string
	ExpiresIn                      int64
	NoExpiry                       bool
}

func (v *freezeView) freeze(prefix string) *Freeze {
	if v == nil {
		return nil
	}
	f := &Freeze{
		ID: v.ID, Key: strings.TrimPrefix(v.Key, prefix), Prefix: v.Prefix[min(len(prefix), len(v.Prefix)):],
		Reason: v.Reason, Owner: v.Owner, ExpiresIn: fromMs(v.ExpiresIn),
	}
	if v.NoExpiry {
		f.ExpiresIn = Forever
	}
	return f
}
