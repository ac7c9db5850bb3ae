package evermindk8s_test

import (
	"context"
	"errors"
	"runtime"
	"testing"

	"evermind.sh/evermind"
	"evermind.sh/evermind/integrations/evermindk8s"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

type reconcileID struct{}

var leadership = resourcelock.LeaderElectionRecord{HolderIdentity: "a", LeaseDurationSeconds: 300}

func (e *election) lead() *evermindk8s.Lock {
	lock, err := evermindk8s.NewLock(server.Client(e.T), e.key, "a")
	e.must(err)
	e.must(lock.Create(context.Background(), leadership))
	e.Cleanup(func() { _ = lock.Update(context.Background(), resourcelock.LeaderElectionRecord{}) })
	return lock
}

func heapBytes() uint64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return stats.HeapAlloc
}

// This test is not parallel, because it measures the heap.
func TestTermKeepsNoMemoryForEachCall(t *testing.T) {
	e := &election{T: t, key: t.Name()}
	lock := e.lead()
	controller, stop := context.WithCancel(context.Background())
	defer stop()
	before := heapBytes()
	for i := range 100_000 {
		lock.Term(context.WithValue(controller, reconcileID{}, i))
		lock.Term(context.Background())
		request, cancel := context.WithCancel(controller)
		lock.Term(request)
		cancel()
		// Each cancellation starts a goroutine, and the runtime never frees their descriptors.
		runtime.Gosched()
	}
	e.await("a growth below 5 MB", func() bool { return heapBytes() < before+5e6 })
}

func TestTermHasTheValuesAndTheCauseOfItsParent(t *testing.T) {
	lock := newElection(t).lead()
	controller, stop := context.WithCancelCause(context.Background())
	unrelated, _ := lock.Term(context.Background())
	contexts := map[any]context.Context{}
	for _, id := range []any{1, 2, nil} {
		contexts[id], _ = lock.Term(context.WithValue(controller, reconcileID{}, id))
	}
	shutdown := errors.New("shutdown")
	stop(shutdown)
	for id, ctx := range contexts {
		if value, cause := ctx.Value(reconcileID{}), context.Cause(ctx); value != id || cause != shutdown {
			t.Errorf("context %v has the value %v and the cause %v", id, value, cause)
		}
	}
	if unrelated.Err() != nil {
		t.Error("the context of another parent has ended")
	}
}

func TestEveryContextOfATermReportsTheLoss(t *testing.T) {
	e := newElection(t)
	lock := e.lead()
	first, _ := lock.Term(context.Background())
	second, _ := lock.Term(context.Background())
	derived, cancel := context.WithCancel(second)
	defer cancel()
	server.ForceRelease(t, e.key)
	_ = lock.Update(context.Background(), leadership)
	for i, ctx := range []context.Context{first, second, derived} {
		receive(t, "the end of the term", ctx.Done())
		if cause := context.Cause(ctx); !errors.Is(cause, evermind.ErrLockLost) {
			t.Errorf("context %d has the cause %v", i, cause)
		}
	}
}
