package tests

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"evermind.sh/evermind"
)

func TestBlockedHookDelaysNoLoss(t *testing.T) {
	unblock := make(chan struct{})
	defer close(unblock)
	client := connect(t, func(config *evermind.Config) {
		config.Hook = func(_ context.Context, event evermind.HookEvent) {
			if event.Kind == evermind.HookLoss {
				<-unblock
			}
		}
	})
	session := must(client.NewSession(ctx, time.Hour))
	first, second := must(session.Lock(ctx, "a")), must(session.Lock(ctx, "b"))
	go session.Close(ctx)
	eventually(t, "both locks are lost", func() bool {
		return first.Context().Err() != nil && second.Context().Err() != nil
	})
}

func TestDroppedHandlesAreReportedAndKept(t *testing.T) {
	t.Parallel()
	var warnings atomic.Int64
	// Closing the client waits for the dropped lock until the timeout.
	client := connect(t, within(2*time.Second), servedBy(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"id":"s","acquired":true,"released":true,"fencingToken":1,"expiresIn":3600000,"waited":0}`)
	}), func(config *evermind.Config) {
		config.Logger = slog.New(slog.NewTextHandler(writerFunc(func(line string) {
			if strings.Contains(line, "key=unlocked") {
				t.Error(line)
			} else if strings.Contains(line, "was dropped") {
				warnings.Add(1)
			}
		}), nil))
	})
	expect(t, must(client.Lock(ctx, "unlocked", long)).Unlock(ctx), nil)
	lock := must(client.Lock(ctx, "k", long)).Context()
	session := must(client.NewSession(ctx, time.Hour)).Context()
	eventually(t, "both handles are reported", func() bool {
		runtime.GC()
		return warnings.Load() == 2
	})
	expect(t, errors.Join(lock.Err(), session.Err()), nil)
}

func TestFunctionDoesNotStartIfItsLockEndsDuringTheHook(t *testing.T) {
	var session *evermind.Session
	client := connect(t, func(config *evermind.Config) {
		config.Hook = func(_ context.Context, event evermind.HookEvent) {
			if event.Kind == evermind.HookAcquire {
				session.Close(ctx)
			}
		}
	})
	session = must(client.NewSession(ctx, time.Hour))
	err := session.Do(ctx, "k", func(context.Context, *evermind.Lock) error { return errors.New("it started") })
	expect(t, err, evermind.ErrLockLost)
}
