package tests

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/internal/waits"
)

func limitWaits(t *testing.T, limit int) {
	before := waits.Max
	waits.Max = limit
	t.Cleanup(func() { waits.Max = before })
}

func TestCallsBeyondTheLimitWaitInTheClient(t *testing.T) {
	limitWaits(t, 4)
	client := connect(t)
	holder := must(client.Acquire(ctx, "k", long))
	var results []<-chan error
	for range 10 {
		results = append(results, background(func() error {
			return client.Do(ctx, "k", func(context.Context, *evermind.Lock) error { return nil },
				evermind.WithWait(evermind.Forever))
		}))
	}
	eventually(t, "k has waiters", func() bool { return must(client.Get(ctx, "k")).Waiting >= 2 })
	expect(t, errorOf(client.Lock(ctx, "k", evermind.WithWait(200*time.Millisecond))), evermind.ErrNotAcquired)
	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	expect(t, errorOf(client.Lock(short, "k", evermind.WithWait(evermind.Forever))), context.DeadlineExceeded)
	if waiting := must(client.Get(ctx, "k")).Waiting; waiting != 2 {
		t.Errorf("%d calls wait at the server, want half of the limit", waiting)
	}
	expect(t, client.Release(ctx, "k", holder.UUID), nil)
	for _, result := range results {
		expect(t, <-result, nil)
	}
}

func TestCallWithoutASlotGetsItsLock(t *testing.T) {
	limitWaits(t, 1)
	client := connect(t)
	must(client.Acquire(ctx, "busy", long))
	forever := evermind.WithWait(evermind.Forever)
	results := []<-chan error{background(func() error { return errorOf(client.Lock(ctx, "busy", forever)) })}
	awaitWaiter(t, client, "busy")
	for range 2 {
		results = append(results, background(func() error { return errorOf(client.Lock(ctx, "busy", forever)) }))
	}
	must(client.Acquire(ctx, "k", evermind.WithLease(300*time.Millisecond)))
	must(client.Acquire(ctx, "k", evermind.WithWait(time.Minute)))
	client.Close()
	for _, result := range results {
		expect(t, <-result, evermind.ErrClosed)
	}
}

func TestManyHedgedRenewalsShareRequests(t *testing.T) {
	const locks = 400
	var keys sync.Map
	var shared atomic.Bool
	hang := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		var batch []struct{ Body struct{ Key string } }
		_ = json.Unmarshal(body, &batch) // A single request is no array.
		for _, operation := range batch {
			if _, again := keys.LoadOrStore(operation.Body.Key, true); again {
				shared.Store(true)
			}
		}
		<-r.Context().Done()
	})
	node := httptest.NewServer(hang)
	defer node.Close()
	client := connect(t, at(node.URL, node.URL))
	defer client.Close()
	for i := range locks {
		go client.Extend(ctx, fmt.Sprint(i), "u", time.Second)
	}
	eventually(t, "an extend is repeated in a batch", shared.Load)
}
