package evermind

import (
	"context"
	"errors"
	"testing"

	"evermind.sh/evermind/internal/clock"
)

func TestReleaseBeyondTheBoundIsGivenUp(t *testing.T) {
	client, err := New(Config{APIKey: "k", Endpoints: []string{"http://127.0.0.1:1"}})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	client.backgroundReleases.Store(backgroundReleasesMax)
	var outcome error
	r := &release{client: client, expiry: clock.Never, ended: func(err error) { outcome = err }}
	r.background(context.Background(), ErrUnavailable)
	if !errors.Is(outcome, ErrUnavailable) || client.backgroundReleases.Load() != backgroundReleasesMax {
		t.Errorf("got %v, with %d releases in the background", outcome, client.backgroundReleases.Load())
	}
}

func TestAsyncReleasesAreBoundedAndForgotten(t *testing.T) {
	releases := asyncReleases{count: asyncReleasesMax - 1, byKey: map[string][]*asyncRelease{}}
	last := releases.begin([]string{"a", "b"})
	if releases.begin([]string{"c"}) != nil {
		t.Error("a release began beyond the bound")
	}
	releases.end(last)
	if len(releases.byKey) > 0 || releases.begin([]string{"c"}) == nil {
		t.Errorf("an ended release still counts: %v", releases.byKey)
	}
}
