package evermindk8s_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/integrations/evermindk8s"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

func TestLeaderOutlastsItsLease(t *testing.T) {
	e := newElection(t)
	first := e.candidate("a", short, true).run().awaitTerm()
	b := e.candidate("b", short, true).run()
	b.awaitLeader("a")
	observer, since := server.Client(t), time.Now()
	e.await("more than a lease", func() bool { return time.Since(since) > short.lease+2*time.Second })

	holder, err := observer.Get(context.Background(), e.key)
	e.must(err)
	if holder.Owner != "a" || holder.Token != first.token || first.ctx.Err() != nil {
		t.Errorf("the holder is %+v; want a with token %d", holder, first.token)
	}
	if holder.ExpiresIn > 2*short.lease {
		t.Errorf("renewals have piled up to %v", holder.ExpiresIn)
	}
	if n := b.acquires.Load(); n != 0 {
		t.Errorf("the follower attempted %d takeovers from a live leader", n)
	}
}

func TestReleaseOnCancelHandsOver(t *testing.T) {
	e := newElection(t)
	// Each leader is cancelled by the test, so the next term proves that it released the lock.
	terms := make(chan *term, 8)
	for i := range 4 {
		c := e.candidate(fmt.Sprint("c", i), long, true)
		c.terms = terms
		c.run()
	}
	for range 4 {
		term := receive(t, "a term", terms)
		term.leader.cancel()
		receive(t, "the end of the term", term.ctx.Done())
	}
}

func TestCancelWithoutReleaseLetsTheLeaseExpire(t *testing.T) {
	e := newElection(t)
	a := e.candidate("a", short, false).run()
	first := a.awaitTerm()
	a.cancel()
	a.awaitStop()
	receive(t, "the end of the term", first.ctx.Done())

	// The same elector does not resume its old grant.
	a.run().awaitTerm()
	if n := a.releases.Load(); n != 0 {
		t.Errorf("%d releases were sent", n)
	}
}

// With ReleaseOnCancel, the elector spends up to another RenewDeadline on the release before it
// cancels the leader's work. Twice the RenewDeadline exceeds the lease, as with the defaults.
func TestPartitionedLeaderStopsBeforeTheTakeover(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]fault{"requests": dropRequests, "responses": dropResponses} {
		t.Run(name, func(t *testing.T) {
			e := newElection(t)
			a := e.candidate("a", short, true).run()
			a.awaitTerm()
			b := e.candidate("b", short, true).run()
			b.awaitLeader("a")
			a.inject(fault)
			b.awaitTerm()
			a.awaitStop()

			a.fault.Store(nil)
			a.run().awaitLeader("b")
			b.cancel()
			a.awaitTerm()
		})
	}
}

func TestTermEndsWithTheLeaseIfTheElectorIsStuck(t *testing.T) {
	e := newElection(t)
	lock, err := evermindk8s.NewLock(server.Client(t), e.key, "a")
	e.must(err)
	record := resourcelock.LeaderElectionRecord{HolderIdentity: "a", LeaseDurationSeconds: 3}
	e.must(lock.Create(context.Background(), record))
	ctx, _ := lock.Term(context.Background())
	b := e.candidate("b", long, true).run()
	b.awaitTerm()
	receive(t, "the end of the term", ctx.Done())
	if err := context.Cause(ctx); !errors.Is(err, evermind.ErrLockLost) {
		t.Errorf("the cause is %v", err)
	}

	b.cancel()
	b.awaitStop()
	if err := lock.Update(context.Background(), record); !errors.Is(err, evermind.ErrLockLost) {
		t.Errorf("the renewal of a lost term returned %v", err)
	}
}

// The lock stays free, so the elector could acquire it again and never report the gap.
func TestForcedReleaseStopsTheLeader(t *testing.T) {
	e := newElection(t)
	a := e.candidate("a", timing{lease: long.lease, renewDeadline: short.renewDeadline}, true).run()
	first := a.awaitTerm()
	server.ForceRelease(t, e.key)
	a.awaitStop()
	receive(t, "the end of the term", first.ctx.Done())
	if err := context.Cause(first.ctx); !errors.Is(err, evermind.ErrLockLost) {
		t.Errorf("the cause is %v", err)
	}
	a.run().awaitTerm()
}

func TestTwoCandidatesWithOneIdentity(t *testing.T) {
	e := newElection(t)
	a := e.candidate("twin", long, true).run()
	first := a.awaitTerm()
	b := e.candidate("twin", long, true).run()
	b.awaitLeader(fmt.Sprint("twin#", first.token))
	a.cancel()
	b.awaitTerm()
}

// Both candidates see a free lock, and only the cluster can refuse the second.
func TestStaleReadDoesNotElect(t *testing.T) {
	e := newElection(t)
	e.candidate("a", long, true).run().awaitTerm()
	b := e.candidate("b", long, true)
	b.inject(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if r.Method == http.MethodGet {
			r.URL.RawQuery = "key=free"
		}
		forward.ServeHTTP(w, r)
	})
	b.run()
	e.await("two acquires", func() bool { return b.acquires.Load() >= 2 })
	if b.IsLeader() {
		t.Error("b is a leader too")
	}
}

func TestLostResponsesDoNotEndTheTerm(t *testing.T) {
	e := newElection(t)
	a := e.candidate("a", long, true)
	var writes atomic.Int64
	a.inject(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if r.Method == http.MethodPost && writes.Add(1)%2 == 1 {
			forward.ServeHTTP(httptest.NewRecorder(), r)
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		forward.ServeHTTP(w, r)
	})
	term := a.run().awaitTerm()
	e.await("several renewals", func() bool { return a.extends.Load() >= 8 })
	if err := context.Cause(term.ctx); err != nil {
		t.Error(err)
	}
}

func TestFailedRenewalIsRepeated(t *testing.T) {
	e := newElection(t)
	a := e.candidate("a", long, true)
	a.inject(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if r.URL.Path == "/lock/extend" && a.extends.Load() == 1 {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		forward.ServeHTTP(w, r)
	})
	term := a.run().awaitTerm()
	e.await("further renewals", func() bool { return a.extends.Load() >= 3 })
	e.must(context.Cause(term.ctx))
}

func TestSlowResponsesAreAddedToTheLease(t *testing.T) {
	e := newElection(t)
	// A read of an idle cluster can overstate the lease by 1 s, so the latency must be well above that.
	const lease, latency = 20 * time.Second, 4 * time.Second
	a := &candidate{election: e}
	a.inject(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		response := httptest.NewRecorder()
		forward.ServeHTTP(response, r)
		time.Sleep(latency)
		w.WriteHeader(response.Code)
		_, _ = response.Body.WriteTo(w)
	})
	lock, err := evermindk8s.NewLock(a.connect(), e.key, "a")
	e.must(err)
	observer := server.Client(t)
	e.must(lock.Create(context.Background(), resourcelock.LeaderElectionRecord{HolderIdentity: "a", LeaseDurationSeconds: 20}))
	returned := time.Now()
	holder, err := observer.Get(context.Background(), e.key)
	e.must(err)
	if left := holder.ExpiresIn + time.Since(returned); left < lease*88/100 {
		t.Errorf("Create returned with only %v of the lease left", left)
	}
}

func TestWrongArguments(t *testing.T) {
	client := server.Client(t)
	for _, wrong := range [][2]string{{"", "a"}, {"key", ""}, {"key", strings.Repeat("a", 129)}} {
		if _, err := evermindk8s.NewLock(client, wrong[0], wrong[1]); !errors.Is(err, evermind.ErrInvalid) {
			t.Errorf("NewLock(%q) returned %v", wrong, err)
		}
	}
	lock, _ := evermindk8s.NewLock(client, "key", "a")
	if err := lock.Create(context.Background(), resourcelock.LeaderElectionRecord{HolderIdentity: "a"}); !errors.Is(err, evermind.ErrInvalid) {
		t.Errorf("a lease below 1 s returned %v", err)
	}
	if ctx, token := lock.Term(context.Background()); ctx.Err() == nil || token != 0 {
		t.Errorf("a candidate has a term, with token %d", token)
	}
}
