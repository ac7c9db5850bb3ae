//go:build recovery

// The option Recovery needs client-go 0.38, which is newer than the version in go.mod.

package evermindk8s_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"evermind.sh/evermind"
	"k8s.io/client-go/tools/leaderelection"
)

func recovery(config *leaderelection.LeaderElectionConfig) {
	config.Recovery = &leaderelection.RecoveryConfig{}
}

func TestRecoveryReleasesOnCancel(t *testing.T) {
	e := newElection(t)
	a := e.candidate("a", long, true, recovery).run()
	a.awaitTerm()
	b := e.candidate("b", long, true, recovery).run()
	b.awaitLeader("a")
	a.cancel()
	b.awaitTerm()
}

func TestRecoveryDoesNotResumeUnderANewGrant(t *testing.T) {
	e := newElection(t)
	a := e.candidate("a", timing{lease: long.lease, renewDeadline: short.renewDeadline}, true, recovery).run()
	first := a.awaitTerm()
	server.ForceRelease(t, e.key)
	a.awaitStop()
	if err := context.Cause(first.ctx); !errors.Is(err, evermind.ErrLockLost) {
		t.Errorf("the cause is %v", err)
	}
	a.run().awaitTerm()
}

// The work has stopped with its term, and the elector would not start it again.
func TestRecoveryEndsTheRunAfterAnOutage(t *testing.T) {
	e := newElection(t)
	a := e.candidate("a", timing{lease: long.lease, renewDeadline: 2 * time.Second}, true, recovery).run()
	first := a.awaitTerm()
	a.inject(dropRequests)
	receive(t, "the end of the term", first.ctx.Done())
	a.fault.Store(nil)
	a.awaitStop()
	if n := a.releases.Load(); n != 0 {
		t.Errorf("%d releases were sent before the elector cancelled the work", n)
	}
}
