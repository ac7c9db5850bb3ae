package report

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/evermindtest"
)

// sendReport is the code under test.
func sendReport(client *evermind.Client, customer string, send func(ctx context.Context, page int)) error {
	err := client.Do(context.Background(), "report/"+customer, func(ctx context.Context, _ *evermind.Lock) error {
		for page := 1; page <= 3 && ctx.Err() == nil; page++ {
			send(ctx, page)
		}
		return context.Cause(ctx)
	}, evermind.WithWait(0), evermind.WithLease(3*time.Second))
	if errors.Is(err, evermind.ErrNotAcquired) {
		return nil
	}
	return err
}

func TestSkipsTheReportWhileAnotherWorkerSendsIt(t *testing.T) {
	client := evermindtest.Start(t).Client(t)
	var sent []int
	send := func(_ context.Context, page int) { sent = append(sent, page) }

	rival, err := client.Lock(context.Background(), "report/acme")
	if err != nil {
		t.Fatal(err)
	}
	if err := sendReport(client, "acme", send); err != nil || len(sent) != 0 {
		t.Fatalf("while the lock is held: sent %v, error %v", sent, err)
	}

	if err := rival.Unlock(context.Background()); err != nil {
		t.Fatal(err)
	}
	if err := sendReport(client, "acme", send); err != nil || len(sent) != 3 {
		t.Fatalf("after the release: sent %v, error %v", sent, err)
	}
}

func TestStopsWhenTheLockIsLost(t *testing.T) {
	server := evermindtest.Start(t)
	var sent []int
	err := sendReport(server.Client(t), "globex", func(ctx context.Context, page int) {
		sent = append(sent, page)
		server.ForceRelease(t, "report/globex")
		<-ctx.Done()
	})
	if !errors.Is(err, evermind.ErrLockLost) || !slices.Equal(sent, []int{1}) {
		t.Fatalf("sent %v, error %v", sent, err)
	}
}
