package tests

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptrace"
	"testing"
	"time"

	"evermind.sh/evermind"
)

func TestExtendCountsFromItsFirstConnection(t *testing.T) {
	client := connect(t, servedBy(func(w http.ResponseWriter, r *http.Request) {
		for _, delay := range []time.Duration{30 * time.Minute, 10 * time.Minute} {
			wallOffset.Add(int64(delay))
			httptrace.ContextClientTrace(r.Context()).GotConn(httptrace.GotConnInfo{})
		}
		io.WriteString(w, `{"fencingToken":1,"expiresIn":3600000}`)
	}))
	if left := must(client.Extend(ctx, "k", "u", time.Hour)).Remaining(); left < 45*time.Minute || left > 50*time.Minute {
		t.Errorf("%v are left", left)
	}
}

func TestRenewalAsksForAWholeLease(t *testing.T) {
	maxHold := evermind.WithMaxHold(15 * time.Second)
	for name, row := range map[string]struct {
		option     evermind.Option
		isElection bool
		wantMs     int64
	}{
		"chosen lease":       {long, false, 3_600_000},
		"no expiry":          {evermind.WithLease(evermind.Forever), false, 86_400_000},
		"short maximum hold": {maxHold, false, 15_000},
		"short election":     {maxHold, true, 15_000},
	} {
		requested := make(chan int64, 100)
		client := connect(t, servedBy(func(w http.ResponseWriter, r *http.Request) {
			var body struct{ AtLeast int64 }
			if json.NewDecoder(r.Body).Decode(&body); body.AtLeast > 0 {
				requested <- body.AtLeast
			}
			io.WriteString(w, `{"acquired":true,"released":true,"fencingToken":1,"expiresIn":3600000,"waited":0}`)
		}))
		acquire := client.Lock
		if row.isElection {
			acquire = func(ctx context.Context, key string, options ...evermind.Option) (*evermind.Lock, error) {
				return client.Campaign(ctx, key, "me", options...)
			}
		}
		lock := must(acquire(ctx, "k", row.option))
		wallOffset.Add(int64(time.Hour))
		if got := <-requested; got != row.wantMs {
			t.Errorf("%s: the renewal asked for %d ms, want %d", name, got, row.wantMs)
		}
		expect(t, lock.Unlock(ctx), nil)
	}
}
