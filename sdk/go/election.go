package evermind

import (
	"context"
	"encoding/json"
	"iter"
	"slices"
)

// Leader is the leader of an election. The zero value means that there is none.
type Leader struct {
	// Token is the leader's fencing token, which is higher than the token of every earlier leader.
	Token int64
	// Value is the value that the leader passed to [Client.Campaign].
	Value string
}

// Campaign waits until this candidate leads the election name, and returns the leader's lock. Lead
// while [Lock.Context] is not done, and resign with [Lock.Unlock]. Observers see value, such as an
// address, of up to 128 bytes; the default is [Config.Owner].
//
// Campaign outlasts outages of any length. It fails if ctx is done, the client is closed, the
// candidate is evicted, or no retry can succeed. [WithLease] sets the time after which another
// candidate takes over from a failed leader: by default 30 s, or [WithMaxHold] if that is less.
// An untrusted certificate counts as an outage, and is logged. The metadata gets the member
// "election": true, unless it has that name already, so that a standby raises no alert.
func (c *Client) Campaign(ctx context.Context, name, value string, options ...Option) (lock *Lock, err error) {
	options = slices.Concat([]Option{WithOwner(value)}, options, []Option{WithWait(Forever), asCandidate, refuseAdoption})
	err = c.persist(ctx, func() (err error) {
		lock, err = c.Lock(ctx, name, options...)
		return err
	})
	return lock, err
}

// asCandidate adds the member by which the cluster tells a standby from a stuck waiter. It must follow
// the caller's options.
func asCandidate(t *terms) error {
	var metadata map[string]json.RawMessage
	if t.Metadata != nil && json.Unmarshal(t.Metadata, &metadata) != nil {
		return invalid("the metadata must be a JSON object")
	}
	if metadata == nil {
		metadata = map[string]json.RawMessage{}
	}
	if _, exists := metadata["election"]; !exists {
		metadata["election"] = json.RawMessage("true")
	}
	return WithMetadata(metadata)(t)
}

// refuseAdoption fails a campaign that would otherwise repeat the adoption of an ended grant for ever.
func refuseAdoption(t *terms) error {
	if t.Adopt {
		return invalid("a candidate cannot adopt a lock; hint: use Client.Lock or Client.Do")
	}
	return nil
}

// Observe yields the leader of the election name, and then each change. It yields the zero [Leader]
// while there is none. The token decreases only after missed events, if the cluster was restored from
// a backup. It ends like [Client.Watch].
func (c *Client) Observe(ctx context.Context, name string) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		if _, err := c.qualify(name); err != nil { // An empty key would watch all locks.
			yield(Leader{}, err)
			return
		}
		var newest, reported int64
		var listed, vacant bool
		for event, err := range c.Watch(ctx, WatchOptions{Key: name, Snapshot: true}) {
			if err != nil {
				yield(Leader{}, err)
				return
			}
			ended := false
			switch event.Type {
			case EventLagged:
				listed, newest = false, 0 // The snapshot that follows decides.
			case EventHeld, EventGranted:
				listed = listed || !event.Released
				if !event.Released && event.Token > newest {
					isNew := vacant || event.Token != reported
					newest, reported, vacant = event.Token, event.Token, false
					if isNew && !yield(Leader{Token: event.Token, Value: event.Owner}, nil) {
						return
					}
				}
			case EventProgress:
				ended = !listed
			case EventReleased, EventExpired, EventForceReleased:
				ended = event.Token == newest
			}
			if ended && !vacant {
				if vacant = true; !yield(Leader{}, nil) {
					return
				}
			}
		}
	}
}
