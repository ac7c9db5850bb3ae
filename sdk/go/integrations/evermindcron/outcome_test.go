package evermindcron_test

import (
	"encoding/json"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/integrations/evermindcron"
	"github.com/go-co-op/gocron/v2"
)

func TestReleaseHasTheOutcomeOfTheJob(t *testing.T) {
	equal(t, "outcome", outcomeOfJob(t, nil), "success ")
	equal(t, "outcome", outcomeOfJob(t, &fs.PathError{Err: fs.ErrNotExist}), "failure *fs.PathError")
}

func outcomeOfJob(t *testing.T, result error) string {
	outcomes := make(chan string, 64) // A release may be hedged.
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body struct{ Outcome, OutcomeMessage string }
		if json.NewDecoder(r.Body).Decode(&body); r.URL.Path == "/lock/release" {
			outcomes <- body.Outcome + " " + body.OutcomeMessage
		}
		io.WriteString(w, `{"acquired":true,"released":true,"fencingToken":1,"expiresIn":3600000,"waited":0}`)
	}))
	defer node.Close()
	client, err := evermind.New(evermind.Config{APIKey: "key", Endpoints: []string{node.URL}, Timeout: testTimeout})
	must(t, err)
	defer client.Close()
	locker, err := evermindcron.NewLocker(client, time.Hour)
	must(t, err)
	cron, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker), gocron.WithGlobalJobOptions(locker.WithOutcomes()))
	must(t, err)
	defer cron.Shutdown()
	_, err = cron.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), gocron.NewTask(func() error { return result }))
	must(t, err)
	cron.Start()
	return receive(t, outcomes)
}
