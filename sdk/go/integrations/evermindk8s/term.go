package evermindk8s

import (
	"context"
	"errors"
	"fmt"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/internal/bridge"
)

// extendsMax bounds the extensions of one renewal.
const extendsMax = 3

var (
	errNotLeading = errors.New("evermindk8s: this candidate is not the leader")
	errExpired    = fmt.Errorf("%w: the lease was not renewed in time", evermind.ErrLockLost)
	errSlow       = errors.New("evermindk8s: the cluster responds too slowly for this LeaseDuration")
)

var renewGrant = bridge.RenewGrant.(func(*evermind.Client, context.Context, evermind.Grant, time.Duration) (evermind.Grant, error))

// A term is one grant, under a uuid of its own. Only the elector renews it, so the lease of an
// elector that is stuck expires. Other goroutines may use only token, ctx and contexts.
type term struct {
	token    int64
	ctx      context.Context // ends with the term
	contexts joiner

	client  *evermind.Client
	grant   evermind.Grant
	started time.Time
	cancel  context.CancelCauseFunc
	expiry  *time.Timer
	failed  error // the error of the last renewal, unless the elector cancelled it
}

func beginTerm(ctx context.Context, client *evermind.Client, key, owner string, lease time.Duration) (*term, error) {
	grant, err := client.Acquire(ctx, key, evermind.WithLease(lease), evermind.WithWait(0), evermind.WithOwner(owner),
		bridge.Candidate.(evermind.Option))
	if err != nil {
		return nil, err
	}
	t := &term{token: grant.Token, client: client, grant: grant, started: time.Now()}
	t.ctx, t.cancel = context.WithCancelCause(context.Background())
	t.contexts.term = t.ctx
	t.expiry = time.AfterFunc(grant.Remaining(), func() { t.cancel(errExpired) })
	if !t.isFresh(lease) {
		if err := t.renew(ctx, lease); err != nil {
			t.end(err)
			return nil, err
		}
	}
	return t, nil
}

// isFresh reports whether 90 % of the lease remain. The elector counts its RenewDeadline from the
// return of a write, however long ago the cluster applied that write.
func (t *term) isFresh(lease time.Duration) bool {
	return t.grant.Remaining() >= lease/10*9
}

// renew extends the lease until it is fresh.
func (t *term) renew(ctx context.Context, lease time.Duration) (err error) {
	defer func() {
		if !errors.Is(err, context.Canceled) {
			t.failed = err
		}
	}()
	var latency time.Duration
	for range extendsMax {
		sent := time.Now()
		if err := t.extend(ctx, lease+latency); err != nil {
			return err
		}
		if t.isFresh(lease) {
			return nil
		}
		latency = time.Since(sent)
	}
	return errSlow
}

func (t *term) extend(ctx context.Context, atLeast time.Duration) error {
	if t.ctx.Err() != nil {
		return context.Cause(t.ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(t.ctx, func() { cancel(context.Cause(t.ctx)) })()
	grant, err := renewGrant(t.client, ctx, t.grant, atLeast)
	switch {
	case errors.Is(err, evermind.ErrLockLost):
		t.end(err)
	case errors.Is(err, evermind.ErrNotOwner), errors.Is(err, evermind.ErrNotFound):
		t.end(fmt.Errorf("%w: %w", evermind.ErrLockLost, err))
	case err != nil:
		return err
	case t.expiry.Stop():
		t.grant = grant
		t.expiry.Reset(grant.Remaining())
	default:
		t.end(errExpired)
	}
	return context.Cause(t.ctx)
}

// failure returns the reason why the term has ended, or else the error of its last renewal.
func (t *term) failure() error {
	if t.ctx.Err() != nil {
		return context.Cause(t.ctx)
	}
	return t.failed
}

// release ends the term first, because the next leader may start before the response arrives.
func (t *term) release(ctx context.Context) error {
	t.end(errNotLeading)
	return t.client.Release(ctx, t.grant.Key, t.grant.UUID)
}

func (t *term) end(cause error) {
	t.expiry.Stop()
	t.cancel(cause)
}
