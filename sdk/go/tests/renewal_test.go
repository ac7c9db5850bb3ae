package tests

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptrace"
	"testing"
	"time"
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

func TestLateResponseDoesNotShortenTheNextLease(t *testing.T) {
	const delay = 300 * time.Millisecond
	extensions := make(chan time.Duration, 2)
	client := connect(t, servedBy(func(w http.ResponseWriter, r *http.Request) {
		var body struct{ ExtendBy time.Duration }
		if json.NewDecoder(r.Body).Decode(&body); body.ExtendBy == 0 {
			// Half of the lease is left, so Lock waits for the first renewal.
			io.WriteString(w, `{"acquired":true,"released":true,"fencingToken":1,"expiresIn":1800000,"waited":0}`)
			return
		}
		if by := body.ExtendBy * time.Millisecond; by > 20*time.Minute {
			time.Sleep(delay)
		} else {
			extensions <- by
		}
		io.WriteString(w, `{"fencingToken":1,"expiresIn":3600000}`)
	}))
	defer must(client.Lock(ctx, "k", long)).Unlock(ctx)
	wallOffset.Add(int64(30 * time.Minute))
	if by := <-extensions; by < delay {
		t.Errorf("the second renewal added %v", by)
	}
}
