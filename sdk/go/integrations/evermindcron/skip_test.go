package evermindcron_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/integrations/evermindcron"
)

// warnings receives each line of a log.
type warnings chan string

func (w warnings) Write(line []byte) (int, error) {
	w <- string(line)
	return len(line), nil
}

func (w warnings) expect(t *testing.T, texts ...string) {
	t.Helper()
	line := receive(t, w)
	for _, text := range texts {
		if !strings.Contains(line, text) {
			t.Errorf("the warning lacks %q: %s", text, line)
		}
	}
}

func loggingClient(t *testing.T, apiKey string) (*evermind.Client, warnings) {
	log, config := make(warnings, 64), server.Config
	config.APIKey, config.Logger = apiKey, slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	client, err := evermind.New(config)
	must(t, err)
	t.Cleanup(func() { client.Close() })
	return client, log
}

func TestRefusedAPIKeyIsLogged(t *testing.T) {
	key := newKey(t)
	client, log := loggingClient(t, "evk_deleted")
	locker, err := evermindcron.NewLocker(client, time.Minute)
	must(t, err)
	equal(t, "runs with a locker", tick(start(t, locker, nil, func() {}, key)), 0)
	log.expect(t, "skipped a run", key, "API key")

	elector, err := evermindcron.NewElector(client, key)
	must(t, err)
	equal(t, "runs with an elector", tick(start(t, nil, elector, func() {}, "job")), 0)
	log.expect(t, "skipped a run", key, "API key")
}

func TestSkipIsLoggedUnlessAnotherSchedulerHoldsTheLock(t *testing.T) {
	job := newKey(t)
	client, log := loggingClient(t, server.Config.APIKey)
	first, err := evermindcron.NewLocker(client, time.Hour)
	must(t, err)
	second, err := evermindcron.NewLocker(client, time.Hour)
	must(t, err)
	elector, err := evermindcron.NewElector(client, job)
	must(t, err)

	// Two jobs have one name, as gocron gives to the unnamed jobs of one function.
	shared := start(t, first, nil, func() {}, job, job)
	equal(t, "runs of the first scheduler", tick(shared), 1)
	log.expect(t, "skipped a run", job, "gocron.WithName")

	equal(t, "runs of another scheduler", tick(start(t, second, nil, func() {}, job)), 0)
	equal(t, "runs of a standby", tick(start(t, nil, elector, func() {}, job)), 0)
	equal(t, "further warnings", len(log), 0)
}

func TestElectorMarksTheMetadataOfItsCaller(t *testing.T) {
	key := newKey(t)
	elector, err := evermindcron.NewElector(server.Client(t), key, evermind.WithMetadata(map[string]string{"zone": "a"}))
	must(t, err)
	defer elector.Close(context.Background())
	must(t, elector.IsLeader(context.Background()))
	equal(t, "metadata", string(holder(t, key).Metadata), `{"election":true,"zone":"a"}`)
}
