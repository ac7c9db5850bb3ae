package evermind

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"evermind.sh/evermind/internal/transport"
)

// The duration of a long poll. Only a response shows that a node is alive, so it is short: two unanswered
// attempts fit into the default lease.
const pollWindow = 3 * time.Second

// The least duration of a poll that makes no progress.
const idlePollMin = 100 * time.Millisecond

// EventType is the kind of an [Event]. The server has more types than these constants.
type EventType string

// The most common types of events.
const (
	EventGranted       EventType = "granted"
	EventFinished      EventType = "finished" // The holder reported an outcome. The lock is not free yet.
	EventReleased      EventType = "released"
	EventExpired       EventType = "expired"
	EventForceReleased EventType = "force_released"
	EventQueued        EventType = "queued"     // A request joined the queue.
	EventWaitEnded     EventType = "wait_ended" // A request left the queue without the lock.
	EventFrozen        EventType = "frozen"     // A freeze was added or changed. It has no Key.
	EventUnfrozen      EventType = "unfrozen"   // A freeze has ended. It has no Key.
	EventHeld          EventType = "held"       // A holder in a snapshot.
	EventProgress      EventType = "progress"   // The end of a snapshot.
	EventLagged        EventType = "lagged"     // Events were missed. No later change is.
)

// Event is a change of a lock. Fields that do not apply to its type are zero.
type Event struct {
	Type EventType `json:"type"`
	Key  string    `json:"key"`
	// Cursor resumes a watch after this event, at any node. See [WatchOptions].
	Cursor string `json:"cursor"`
	// Token is the fencing token of the grant.
	Token int64 `json:"fencingToken"`
	// Owner is the label of the holder or waiter.
	Owner string `json:"owner"`
	// Metadata is the JSON object of the holder or waiter.
	Metadata json.RawMessage `json:"metadata"`
	// Reason explains a forced release, or the end of a wait, a session or a freeze.
	Reason string `json:"reason"`
	// Outcome is the result that the holder reported with [EventFinished] or [EventReleased], or nil.
	Outcome *Outcome `json:"outcome,omitempty"`
	// Forced names the operator of an [EventForceReleased], or is nil.
	Forced *Forced `json:"forced,omitempty"`
	// Waited is the time in the queue before an [EventGranted] or an [EventWaitEnded].
	Waited time.Duration `json:"waited,omitempty"`
	// Released is true if the grant in a snapshot has ended, but its lock is still closed. See [Holder].
	Released bool `json:"released"`
	// Freeze is the subject of [EventFrozen] and [EventUnfrozen].
	Freeze *Freeze `json:"freeze,omitempty"`
}

// Forced describes a forced release.
type Forced struct {
	// By is the name of the caller that released the lock.
	By string `json:"by"`
	// Reason is the caller's explanation. It is empty if the lock's session was closed by force.
	Reason string `json:"reason"`
}

// WatchOptions selects events. The zero value selects the new events of all locks.
type WatchOptions struct {
	// Key selects one lock, and Prefix the locks whose keys start with it. Set at most one of them.
	Key, Prefix string
	// Types selects types of events. The default is all but "extended" and "session_ended".
	Types []EventType
	// Snapshot begins with an [EventHeld] for each holder (at most 100 for a lock), and then one
	// [EventProgress]. No later change is missed. A snapshot also follows each [EventLagged].
	Snapshot bool
	// After resumes after the cursor of an earlier event, without an initial snapshot.
	After string
}

// Watch yields the events of locks in order. Watching begins shortly after the loop does; use a
// snapshot to start from a known state. It outlasts outages of any length, and leaves an unresponsive node
// within 5 s. The last item is an error: ctx is done, the client is closed, or no retry can succeed.
func (c *Client) Watch(ctx context.Context, options WatchOptions) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		w := watcher{client: c, options: options, cursor: options.After}
		err := w.selectLocks()
		for err == nil {
			var events []Event
			events, err = w.next(ctx)
			for _, event := range events {
				if ctx.Err() != nil {
					break // The next request fails.
				}
				if event.Key = strings.TrimPrefix(event.Key, c.prefix); !yield(event, nil) {
					return
				}
			}
		}
		yield(Event{}, err)
	}
}

// watcher reads events by long polling, which also works through proxies that buffer responses.
type watcher struct {
	client  *Client
	options WatchOptions
	locks   url.Values
	cursor  string
	listed  map[string][]int64 // The tokens in the last snapshot, by key.
}

func (w *watcher) selectLocks() error {
	if w.options.Key == "" {
		w.locks = url.Values{"prefix": {w.client.prefix + w.options.Prefix}}
		return nil
	}
	if w.options.Prefix != "" {
		return invalid("set either Key or Prefix, not both")
	}
	key, err := w.client.qualify(w.options.Key)
	w.locks = url.Values{"key": {key}}
	return err
}

func (w *watcher) next(ctx context.Context) ([]Event, error) {
	var gap []Event
	if w.cursor != "" {
		events, err := w.poll(ctx, pollWindow)
		if errors.Is(err, ErrUnauthorized) {
			// A token can expire during a poll. Only the refusal of a request that does not wait is final.
			events, err = w.poll(ctx, 0)
		}
		if e, ok := err.(*Error); !ok || e.Code != "cursor_gone" {
			return slices.DeleteFunc(events, w.isInSnapshot), err
		}
		w.cursor, gap = "", []Event{{Type: EventLagged}}
	}
	// The cursor comes first, so that no change after the gap or the snapshot is missed.
	if _, err := w.poll(ctx, 0); err != nil || !w.options.Snapshot {
		return gap, err
	}
	held, err := w.snapshot(ctx)
	if err != nil {
		return gap, err
	}
	return slices.Concat(gap, held, []Event{{Type: EventProgress, Cursor: w.cursor}}), nil
}

// poll advances the cursor. Without a cursor it only gets the current one.
func (w *watcher) poll(ctx context.Context, window time.Duration) ([]Event, error) {
	query, spec := maps.Clone(w.locks), transport.CallSpec{Window: window}
	if w.cursor != "" {
		query.Set("after", w.cursor)
	}
	query.Set("wait", strconv.FormatInt(spec.Window.Milliseconds(), 10))
	for _, kind := range w.options.Types {
		query.Set("types", strings.TrimPrefix(query.Get("types")+","+string(kind), ","))
	}
	spec.Path = "/v1/events?" + query.Encode()
	var page struct {
		Events []struct {
			Event
			View           *freezeView `json:"freeze"`
			Result         string      `json:"outcome"`
			OutcomeMessage string
			WaitedMs       int64
		}
		Cursor string
	}
	began := time.Now()
	if err := w.read(ctx, spec, &page); err != nil {
		return nil, err
	}
	if page.Cursor == "" {
		return nil, notUnderstood()
	}
	if page.Cursor == w.cursor { // A cache may repeat one response at once.
		time.Sleep(idlePollMin - time.Since(began))
	}
	w.cursor = page.Cursor
	events := make([]Event, len(page.Events))
	for i, event := range page.Events {
		events[i] = event.Event
		events[i].Freeze = event.View.freeze(w.client.prefix)
		events[i].Waited = fromMs(event.WaitedMs)
		if event.Result != "" {
			events[i].Outcome = &Outcome{Failed: event.Result != "success", Message: event.OutcomeMessage}
		}
	}
	return events, nil
}

// snapshot lists the holders, because the server's own snapshot is not available with long polling.
func (w *watcher) snapshot(ctx context.Context) (held []Event, err error) {
	w.listed = map[string][]int64{}
	query := maps.Clone(w.locks)
	if w.options.Key == "" {
		query.Set("limit", "1000")
	}
	for {
		var page struct {
			lockView
			Locks  []lockView
			Cursor string
		}
		err := w.read(ctx, transport.CallSpec{Path: "/v1/locks?" + query.Encode()}, &page)
		if errors.Is(err, ErrNotFound) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		if w.options.Key != "" {
			page.Locks = []lockView{page.lockView}
		}
		for _, lock := range page.Locks {
			if lock.Holders == nil && lock.Delay == nil {
				lock.Holders = []lockView{lock}
			}
			for _, h := range lock.Holders {
				w.listed[lock.Key] = append(w.listed[lock.Key], h.FencingToken)
				held = append(held, Event{
					Type: EventHeld, Key: lock.Key, Token: h.FencingToken,
					Owner: h.Owner, Metadata: h.Metadata, Released: h.Released,
				})
			}
		}
		if page.Cursor == "" {
			return held, nil
		}
		query.Set("cursor", page.Cursor)
	}
}

// isInSnapshot returns true if the snapshot, which is newer than the cursor, reflects the event.
// Every earlier grant that the snapshot does not list had ended.
func (w *watcher) isInSnapshot(event Event) bool {
	listed := w.listed[event.Key]
	if listed == nil || event.Token == 0 || event.Token > slices.Max(listed) {
		return false
	}
	return event.Type == EventGranted || !slices.Contains(listed, event.Token)
}

func (w *watcher) read(ctx context.Context, spec transport.CallSpec, result any) error {
	spec.Timeout = backgroundTimeout
	return w.client.persist(ctx, func() error {
		reply := w.client.transport.Do(ctx, spec)
		return decode(ctx, &reply, result)
	})
}

// persist repeats attempt after temporary errors, without a time limit.
func (c *Client) persist(ctx context.Context, attempt func() error) error {
	for {
		err := attempt()
		e, ok := err.(*Error)
		if !ok || errors.Is(e, ErrInvalid) || errors.Is(e, ErrClosed) {
			return err
		}
		temporary := e.Status == 0 || e.Status >= http.StatusTooManyRequests ||
			e.Status == http.StatusRequestTimeout || e.Status == http.StatusMisdirectedRequest ||
			e.Code == "lock_held" || e.Code == "grant_ended"
		if !temporary {
			return err
		}
		c.telemetry.warn("repeating a call", "error", err)
		select {
		case <-time.After(time.Second/2 + rand.N(time.Second)):
		case <-ctx.Done():
			return cancelled(ctx)
		case <-c.transport.Draining():
			return closed()
		}
	}
}
