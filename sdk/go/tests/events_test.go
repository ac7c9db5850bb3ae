package tests

import (
	"context"
	"io"
	"net/http"
	"reflect"
	"testing"
	"time"

	"evermind.sh/evermind"
)

func TestCandidateMarksItsMetadata(t *testing.T) {
	client := connect(t)
	for want, metadata := range map[string]any{
		`{"election":true}`:                        nil,
		`{"election":true,"id":12345678901234567}`: map[string]int64{"id": 12345678901234567},
		`{"election":"own"}`:                       map[string]string{"election": "own"},
	} {
		lock := must(client.Campaign(ctx, "marked", "ann", evermind.WithMetadata(metadata)))
		if got := string(must(client.Get(ctx, "marked")).Metadata); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		expect(t, lock.Unlock(ctx), nil)
	}
	expect(t, errorOf(client.Campaign(ctx, "marked", "ann", evermind.WithMetadata("text"))), evermind.ErrInvalid)
}

func TestEventsHaveTheOutcomeTheOperatorAndTheWait(t *testing.T) {
	client := connect(t, servedBy(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"cursor":"c-2","events":[
			{"type":"granted","waitedMs":1500},
			{"type":"finished","outcome":"failure","outcomeMessage":"exit code 3"},
			{"type":"released","outcome":"success"},
			{"type":"force_released","forced":{"by":"ann","reason":"it hangs"}}]}`)
	}))
	want := []evermind.Event{
		{Type: evermind.EventGranted, Waited: 1500 * time.Millisecond},
		{Type: evermind.EventFinished, Outcome: &evermind.Outcome{Failed: true, Message: "exit code 3"}},
		{Type: evermind.EventReleased, Outcome: &evermind.Outcome{}},
		{Type: evermind.EventForceReleased, Forced: &evermind.Forced{By: "ann", Reason: "it hangs"}},
	}
	for event, err := range client.Watch(ctx, evermind.WatchOptions{After: "c-1"}) {
		expect(t, err, nil)
		if !reflect.DeepEqual(event, want[0]) {
			t.Errorf("got %+v, want %+v", event, want[0])
		}
		if want = want[1:]; len(want) == 0 {
			return
		}
	}
}

func TestObserverIgnoresFinished(t *testing.T) {
	client := connect(t, servedBy(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/locks" {
			io.WriteString(w, `{"key":"k","fencingToken":1,"owner":"ann"}`)
			return
		}
		io.WriteString(w, `{"cursor":"c-1","events":[
			{"type":"finished","key":"k","fencingToken":1,"outcome":"success"},
			{"type":"granted","key":"k","fencingToken":2,"owner":"bob"}]}`)
	}))
	limited, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	var leaders []string
	for leader, err := range client.Observe(limited, "k") {
		expect(t, err, nil)
		if leaders = append(leaders, leader.Value); len(leaders) == 2 {
			break
		}
	}
	if !reflect.DeepEqual(leaders, []string{"ann", "bob"}) {
		t.Errorf("the leaders are %q", leaders)
	}
}
