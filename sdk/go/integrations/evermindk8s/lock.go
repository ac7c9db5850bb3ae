// Package evermindk8s runs the leader election of client-go and controller-runtime on Evermind.
//
// [Lock] replaces the Lease object, so the candidates can be in different Kubernetes clusters, or
// in none. The Evermind cluster decides when a lease has expired, and each term of a leader has a
// fencing token.
package evermindk8s

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"evermind.sh/evermind"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

// Lock is a [resourcelock.Interface] on an Evermind lock. Give each LeaderElector its own Lock. The
// elector may be run again after it has stopped.
//
// The lease is the elector's LeaseDuration, rounded down to seconds: 1 s to 1 h. Keep RetryPeriod +
// RenewDeadline below 90 % of the lease, as the defaults do. Otherwise a leader that is cut off
// outlasts its lease, and only the context of [Lock.Term] stops it in time.
//
// A term that has ended is never resumed, because its work has stopped. With the elector's option
// Recovery, Run therefore returns as soon as the cluster responds again.
//
// Coordinated leader election is not supported, and LeaderTransitions is not stored.
type Lock struct {
	client   *evermind.Client
	key      string
	identity string

	mu sync.Mutex
	// term is set until the elector stops leading, even if the grant ends earlier. The elector
	// takes any successful write for a renewal, so a second grant would hide the loss of the first.
	term *term
	// stopped is the latest term, if it was sound when the elector stopped leading. With Recovery, the
	// elector releases the lock only after that event. Only the elector's goroutine uses the field.
	stopped *term
}

var _ resourcelock.Interface = (*Lock)(nil)

// NewLock returns the lock for one candidate in the election named key. The identity, 1 to 128
// bytes, is shown as the lock's owner. The client's API key needs the permissions acquire and read.
func NewLock(client *evermind.Client, key, identity string) (*Lock, error) {
	switch {
	case client == nil || key == "":
		return nil, fmt.Errorf("%w: an election needs a client and a key", evermind.ErrInvalid)
	case identity == "" || len(identity) > 128:
		return nil, fmt.Errorf("%w: the identity must have 1 to 128 bytes; use the pod's name", evermind.ErrInvalid)
	}
	return &Lock{client: client, key: key, identity: identity}, nil
}

// Term returns a context for the leader's work, and the fencing token to send with its writes.
//
// The context ends with parent or with the current term. If the lease expired or the cluster refused
// a renewal, the cause matches [evermind.ErrLockLost]; the elector itself goes on for up to
// RenewDeadline. If this candidate is not the leader, the context has ended and the token is 0.
//
// Term may be called in each Reconcile. It keeps memory only for each cancellable ancestor, until
// that ancestor or the term ends.
func (l *Lock) Term(parent context.Context) (context.Context, int64) {
	cause := errNotLeading
	if t := l.current(); t != nil {
		if cause = context.Cause(t.ctx); cause == nil {
			return t.contexts.join(parent), t.token
		}
	}
	ctx, cancel := context.WithCancelCause(parent)
	cancel(cause)
	return ctx, 0
}

// Get returns the record of the lock's holder, or a Kubernetes NotFound error if the lock is free.
// A leader gets its own record without a request, or NotFound with the reason why its term has ended.
func (l *Lock) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	if t := l.current(); t != nil {
		// A failed renewal is no error here: before client-go 0.30, each retry begins with Get.
		if err := context.Cause(t.ctx); err != nil {
			// With Recovery, NotFound closes the elector's write gate at once.
			return nil, nil, fmt.Errorf("%w: %w", l.notFound(), err)
		}
		return record(l.identity, t.grant.Remaining(), time.Since(t.started))
	}
	holder, err := l.client.Get(ctx, l.key)
	if errors.Is(err, evermind.ErrNotFound) {
		return nil, nil, l.notFound()
	}
	if err != nil {
		return nil, nil, err
	}
	name := holder.Owner
	isReleasable := l.stopped != nil && l.stopped.token == holder.Token
	if name == "" || name == l.identity && !isReleasable {
		// The elector would take these names for a free lock, and for its own.
		name = fmt.Sprintf("%s#%d", name, holder.Token)
	}
	return record(name, holder.ExpiresIn, holder.HeldFor)
}

// Create acquires the lock without waiting, and begins a term. It fails with
// [evermind.ErrNotAcquired] if the lock has another holder. During a term it acts like [Lock.Update].
func (l *Lock) Create(ctx context.Context, ler resourcelock.LeaderElectionRecord) error {
	if l.current() != nil {
		return l.Update(ctx, ler)
	}
	lease, err := leaseOf(ler)
	if err != nil {
		return err
	}
	t, err := beginTerm(ctx, l.client, l.key, l.identity, lease)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.term, l.stopped = t, nil
	return nil
}

// Update renews the lease, or releases the lock if the record has no holder. Once a term is lost, it
// fails with [evermind.ErrLockLost] until the elector has stopped leading. It never acquires the lock:
// an elector with Recovery would take the new grant for its old term.
func (l *Lock) Update(ctx context.Context, ler resourcelock.LeaderElectionRecord) error {
	t, stopped := l.current(), l.stopped
	l.stopped = nil
	if ler.HolderIdentity == "" {
		if stopped != nil {
			return stopped.release(ctx)
		}
		if t == nil {
			return nil
		}
		// With ReleaseOnCancel, an elector that failed to renew calls Update before it cancels the
		// leader's work. A request that hangs here would let the work outlast the lease, and a
		// release would admit the next leader too early. An error prevents both.
		if err := t.failure(); err != nil {
			return err
		}
		return t.release(ctx)
	}
	if t == nil {
		return errNotLeading
	}
	lease, err := leaseOf(ler)
	if err != nil {
		return err
	}
	return t.renew(ctx, lease)
}

func leaseOf(ler resourcelock.LeaderElectionRecord) (time.Duration, error) {
	// The bound leaves room below the server's 24 h for the latency that a renewal adds.
	lease := time.Duration(ler.LeaseDurationSeconds) * time.Second
	if lease < time.Second || lease > time.Hour {
		return 0, fmt.Errorf("%w: LeaseDuration must be 1 s to 1 h", evermind.ErrInvalid)
	}
	return lease, nil
}

// RecordEvent ends the term when the elector reports that it has stopped leading. A wrapper of Lock
// must forward this call. No Kubernetes Event is created.
func (l *Lock) RecordEvent(event string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if event == "stopped leading" && l.term != nil {
		if l.term.failure() == nil {
			l.stopped = l.term
		}
		l.term.end(errNotLeading)
		l.term = nil
	}
}

// Identity returns the candidate's identity.
func (l *Lock) Identity() string { return l.identity }

// Describe returns the name of the lock in the elector's log.
func (l *Lock) Describe() string { return "evermind/" + l.key }

func (l *Lock) notFound() error {
	return apierrors.NewNotFound(schema.GroupResource{Group: "evermind.sh", Resource: "locks"}, l.key)
}

func (l *Lock) current() *term {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.term
}

// record describes a holder as just renewed. The elector attempts a takeover if the bytes stay the
// same for LeaseDurationSeconds. They change every second, so it waits until the lock is free.
func record(holder string, left, held time.Duration) (*resourcelock.LeaderElectionRecord, []byte, error) {
	now := time.Now()
	ler := &resourcelock.LeaderElectionRecord{
		HolderIdentity:       holder,
		LeaseDurationSeconds: max(1, int(math.Ceil(left.Seconds()))),
		AcquireTime:          metav1.NewTime(now.Add(-held)),
		RenewTime:            metav1.NewTime(now),
	}
	raw, err := json.Marshal(ler)
	return ler, raw, err
}
