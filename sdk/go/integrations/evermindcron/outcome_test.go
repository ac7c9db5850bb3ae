package evermindcron_test

import (
	"context"
	"encoding/json"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/integrations/evermindcron"
	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"
)

const unreported = "failure the job panicked, or its own listener did not call RecordOutcome"

type task func(*evermind.Lock) error

func TestReleaseHasTheOutcomeOfTheJob(t *testing.T) {
	succeed := func(*evermind.Lock) error { return nil }
	fail := func(*evermind.Lock) error { return &fs.PathError{Err: fs.ErrNotExist} }
	equal(t, "success", outcomeOfJob(t, succeed), "success ")
	equal(t, "error", outcomeOfJob(t, fail), "failure *fs.PathError")
	equal(t, "singleton", outcomeOfJob(t, fail, gocron.WithSingletonMode(gocron.LimitModeWait)), "failure *fs.PathError")
	equal(t, "own outcome", outcomeOfJob(t, func(lock *evermind.Lock) error {
		lock.SetOutcome(evermind.Outcome{Failed: true, Message: "no rows"})
		return nil
	}), "failure no rows")

	ownListener := gocron.WithEventListeners(gocron.AfterJobRunsWithError(func(uuid.UUID, string, error) {}))
	equal(t, "own listener", outcomeOfJob(t, fail, ownListener), unreported)
	recovers := gocron.WithEventListeners(gocron.AfterJobRunsWithPanic(func(uuid.UUID, string, any) {}))
	equal(t, "recovered panic", outcomeOfJob(t, func(*evermind.Lock) error { panic("secret") }, recovers), "failure *errors.errorString")
}

// Newer versions of gocron unlock while the panic ends the process, so the job runs in a child.
func TestPanicIsAFailure(t *testing.T) {
	if url := os.Getenv("PANIC_NODE"); url != "" {
		runJob(t, url, func(*evermind.Lock) error { panic("secret") })
		time.Sleep(testTimeout)
		return
	}
	url, outcomes := recordOutcomes(t)
	ctx, kill := context.WithCancel(context.Background())
	child := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestPanicIsAFailure$")
	child.Env = append(os.Environ(), "PANIC_NODE="+url)
	must(t, child.Start())
	defer child.Wait()
	defer kill()
	if outcome := receive(t, outcomes); !strings.HasPrefix(outcome, "failure ") {
		t.Errorf("the outcome is %q", outcome)
	}
}

func outcomeOfJob(t *testing.T, work task, options ...gocron.JobOption) string {
	url, outcomes := recordOutcomes(t)
	runJob(t, url, work, options...)
	return receive(t, outcomes)
}

// recordOutcomes starts a node that grants every lock, and reports the outcomes of the releases.
func recordOutcomes(t *testing.T) (string, <-chan string) {
	outcomes := make(chan string, 64) // A release may be hedged.
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body struct{ Outcome, OutcomeMessage string }
		if json.NewDecoder(r.Body).Decode(&body); r.URL.Path == "/lock/release" {
			outcomes <- body.Outcome + " " + body.OutcomeMessage
		}
		io.WriteString(w, `{"acquired":true,"released":true,"fencingToken":1,"expiresIn":3600000,"waited":0}`)
	}))
	t.Cleanup(node.Close)
	return node.URL, outcomes
}

func runJob(t *testing.T, url string, work task, options ...gocron.JobOption) {
	client, err := evermind.New(evermind.Config{APIKey: "key", Endpoints: []string{url}, Timeout: testTimeout})
	must(t, err)
	t.Cleanup(func() { client.Close() })
	locker, err := evermindcron.NewLocker(client, time.Hour)
	must(t, err)
	cron, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker), gocron.WithGlobalJobOptions(locker.WithOutcomes()))
	must(t, err)
	t.Cleanup(func() { cron.Shutdown() })
	_, err = cron.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()),
		gocron.NewTask(func() error { return work(locker.Held("job")) }), append(options, gocron.WithName("job"))...)
	must(t, err)
	cron.Start()
}
