package evermind

import (
	"cmp"
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"evermind.sh/evermind/internal/transport"
)

// The most retries that are being reported at once. A hook that blocks misses further retries.
const retryReportsMax = 1024

// HookKind is the kind of a [HookEvent]. Later versions may add kinds.
type HookKind string

// The kinds of events that [Config.Hook] receives.
const (
	HookAcquire HookKind = "acquire" // An acquire has ended, with or without a grant.
	HookLoss    HookKind = "loss"    // A lock or a session is lost.
	HookRetry   HookKind = "retry"   // A request is repeated or hedged. A batch counts once.
	HookRelease HookKind = "release" // A release is confirmed or given up.
)

// HookEvent is an event for [Config.Hook]. Fields that do not apply to its kind are zero.
type HookEvent struct {
	Kind HookKind
	// Key is the lock's key, without the prefix. It is empty for a retry and for a session.
	Key string
	// Waited is the duration of an acquire, including its wait for the lock.
	Waited time.Duration
	// Endpoint is the URL to which a retry is sent.
	Endpoint string
	// Err is the error of an acquire or a release, or the reason for a loss or a retry. It is nil
	// after a success.
	Err error
}

// telemetry calls the application's hooks and logger.
type telemetry struct {
	hook         func(context.Context, HookEvent)
	trace        func(context.Context) string
	logger       *slog.Logger
	retryReports atomic.Int32
}

func (t *telemetry) warn(message string, attributes ...any) {
	cmp.Or(t.logger, slog.Default()).Warn("evermind: "+message, attributes...)
}

// survive must be deferred around a hook.
func (t *telemetry) survive() {
	if value := recover(); value != nil {
		t.warn("a hook panicked", "panic", value)
	}
}

func (t *telemetry) emit(ctx context.Context, event HookEvent) {
	if t.hook != nil {
		defer t.survive()
		t.hook(ctx, event)
	}
}

func (t *telemetry) traceParent(ctx context.Context) string {
	if t.trace == nil {
		return ""
	}
	defer t.survive()
	// An invalid header would fail every call of its batch.
	if value := t.trace(ctx); len(value) <= 256 && isVisibleASCII(value) {
		return value
	}
	return ""
}

// retrying reports a retry in the background, because the request may be a renewal.
func (t *telemetry) retrying(ctx context.Context, endpoint string, reason *transport.Reply) {
	if t.hook == nil && t.logger == nil {
		return
	}
	if t.retryReports.Add(1) > retryReportsMax {
		t.retryReports.Add(-1)
		return
	}
	go func() {
		defer t.retryReports.Add(-1)
		err := decode(ctx, reason, nil)
		if t.logger != nil {
			t.logger.InfoContext(ctx, "evermind: retrying a request", "endpoint", endpoint, "error", err)
		}
		t.emit(ctx, HookEvent{Kind: HookRetry, Endpoint: endpoint, Err: err})
	}()
}

func (c *Client) reportAcquire(ctx context.Context, t *terms, began time.Time, err error) {
	key := strings.TrimPrefix(t.keys[0], c.prefix)
	c.telemetry.emit(ctx, HookEvent{Kind: HookAcquire, Key: key, Waited: time.Since(began), Err: err})
}

// reportLoss logs warning unless it is empty, and calls the hook. It does so in the background, so
// that neither can delay the signal of another lock. Closing the client is no loss to report.
func (c *Client) reportLoss(ctx context.Context, key, warning string, err error) {
	if isClosed(c.transport.Draining()) {
		return
	}
	c.tasks.Go(func() {
		if warning != "" {
			c.telemetry.warn(warning, "error", err)
		}
		c.telemetry.emit(ctx, HookEvent{Kind: HookLoss, Key: key, Err: err})
	})
}
