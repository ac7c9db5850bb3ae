package evermindcron_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/integrations/evermindcron"
)

func TestFreezeIsLogged(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusLocked)
		io.WriteString(w, `{"code":"lock_held","message":"the sale","freeze":{"id":"f","key":"app/job","noExpiry":true}}`)
	}))
	defer node.Close()
	var log strings.Builder
	logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	client, err := evermind.New(evermind.Config{APIKey: "key", Endpoints: []string{node.URL}, Prefix: "app/", Logger: logger})
	must(t, err)
	defer client.Close()

	locker, err := evermindcron.NewLocker(client, time.Minute)
	must(t, err)
	_, err = locker.Lock(context.Background(), "job")
	equal(t, "freeze", *err.(*evermind.Error).Freeze, evermind.Freeze{ID: "f", Key: "job", ExpiresIn: evermind.Forever})

	elector, err := evermindcron.NewElector(client, "job")
	must(t, err)
	equal(t, "frozen", errors.Is(elector.IsLeader(context.Background()), evermind.ErrFrozen), true)
	equal(t, "warnings", strings.Count(log.String(), "the sale"), 2)
}
