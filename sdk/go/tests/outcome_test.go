package tests

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"sync"
	"testing"

	"evermind.sh/evermind"
)

func TestOutcomeOfDo(t *testing.T) {
	var sent sync.Map
	client := connect(t, servedBy(func(w http.ResponseWriter, r *http.Request) {
		var body struct{ UUID, Outcome, OutcomeMessage string }
		if json.NewDecoder(r.Body).Decode(&body); r.URL.Path == "/lock/release" {
			sent.Store(body.UUID, body.Outcome+" "+body.OutcomeMessage)
		}
		io.WriteString(w, `{"acquired":true,"released":true,"fencingToken":1,"expiresIn":3600000,"waited":0}`)
	}))
	failure := fmt.Errorf("secret: %w", &fs.PathError{Err: fs.ErrNotExist})
	set := func(outcome evermind.Outcome, err error) func(*evermind.Lock) error {
		return func(lock *evermind.Lock) error { lock.SetOutcome(outcome); return err }
	}
	for want, work := range map[string]func(*evermind.Lock) error{
		"failure panic":         func(*evermind.Lock) error { panic("secret") },
		"success 7 rows":        set(evermind.Outcome{Message: "7\nrows"}, nil),
		"failure disk full":     set(evermind.Outcome{Failed: true, Message: "disk full"}, failure),
		"failure *fs.PathError": set(evermind.Outcome{}, failure),
	} {
		var uuid string
		func() {
			defer func() { _ = recover() }()
			client.Do(ctx, "k", func(_ context.Context, lock *evermind.Lock) error {
				uuid = lock.UUID()
				return work(lock)
			}, long)
		}()
		if got, _ := sent.Load(uuid); got != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}
