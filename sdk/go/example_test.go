package evermind_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"testing"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/evermindtest"
)

var (
	ctx    = context.Background()
	client *evermind.Client
)

func TestMain(m *testing.M) {
	server, err := evermindtest.Launch()
	if err != nil {
		log.Fatal(err)
	}
	defer server.Close()
	for _, variable := range server.Env() {
		name, value, _ := strings.Cut(variable, "=")
		os.Setenv(name, value)
	}
	if client, err = evermind.New(evermind.Config{Timeout: 30 * time.Second}); err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	m.Run()
}

func Example() {
	client, err := evermind.New(evermind.Config{}) // Reads EVERMIND_API_KEY and EVERMIND_BASE_URL.
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	err = client.Do(ctx, "report", func(ctx context.Context, lock *evermind.Lock) error {
		// Stop when ctx is done, and send lock.Token() with each write.
		fmt.Println("holding", lock.Key())
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: holding report
}

func ExampleClient_Lock() {
	lock, err := client.Lock(ctx, "deploy", evermind.WithWait(evermind.Forever))
	if err != nil {
		log.Fatal(err)
	}
	defer lock.Unlock(ctx)

	select {
	case <-time.After(10 * time.Millisecond): // The work.
		fmt.Println("deployed")
	case <-lock.Context().Done():
		fmt.Println(context.Cause(lock.Context())) // Matches evermind.ErrLockLost.
	}
	// Output: deployed
}

func ExampleClient_TryLock() {
	first, err := client.Lock(ctx, "backup", evermind.WithOwner("ann"))
	if err != nil {
		log.Fatal(err)
	}
	defer first.Unlock(ctx)

	_, err = client.TryLock(ctx, "backup")
	var refusal *evermind.Error
	if errors.Is(err, evermind.ErrNotAcquired) && errors.As(err, &refusal) && refusal.Holder != nil {
		fmt.Println("held by", refusal.Holder.Owner)
	}
	// Output: held by ann
}

func ExampleOption() {
	work := func(ctx context.Context, lock *evermind.Lock) error {
		fmt.Println("holding", lock.Key())
		return nil
	}
	err := errors.Join(
		client.Do(ctx, "catalogue", work, evermind.WithShared()),          // A read lock.
		client.Do(ctx, "gpus", work, evermind.WithPermits(2, 8)),          // 2 of 8 permits.
		client.Do(ctx, "account-7", work, evermind.WithKeys("account-9")), // Both or neither.
	)
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// holding catalogue
	// holding gpus
	// holding account-7
}

func ExampleWithAnyOf() {
	busy, err := client.Lock(ctx, "staging/a")
	if err != nil {
		log.Fatal(err)
	}
	defer busy.Unlock(ctx)

	pool := []string{"staging/a", "staging/b"}
	lock, err := client.Lock(ctx, pool[0], evermind.WithAnyOf(pool...))
	if err != nil {
		log.Fatal(err)
	}
	defer lock.Unlock(ctx)
	fmt.Println("deploying to", lock.Key())
	// Output: deploying to staging/b
}

// A short cron job runs once, even if the clocks of its hosts differ by some seconds.
func ExampleLock_UnlockAfter() {
	for range 2 {
		lock, err := client.TryLock(ctx, "cron")
		if errors.Is(err, evermind.ErrNotAcquired) && !errors.Is(err, evermind.ErrFrozen) {
			fmt.Println("skipped")
			continue
		} else if err != nil {
			log.Fatal(err)
		}
		fmt.Println("ran")
		lock.UnlockAfter(ctx, time.Minute)
	}
	// Output:
	// ran
	// skipped
}

func ExampleClient_Acquire() {
	grant, err := client.Acquire(ctx, "import", evermind.WithLease(time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Release(ctx, grant.Key, grant.UUID)

	if grant, err = client.Extend(ctx, grant.Key, grant.UUID, time.Hour); err != nil {
		log.Fatal(err)
	}
	fmt.Println(grant.Remaining() > 30*time.Minute)
	// Output: true
}

func ExampleSession() {
	session, err := client.NewSession(ctx, 30*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close(ctx) // Releases all its locks.

	for _, shard := range []string{"shard-1", "shard-2"} {
		if lock, err := session.TryLock(ctx, shard); err == nil {
			fmt.Println("serving", lock.Key()) // Until lock.Context() is done.
		}
	}
	// Output:
	// serving shard-1
	// serving shard-2
}

func ExampleClient_Campaign() {
	leadership, err := client.Campaign(ctx, "scheduler", "10.0.0.7:8080")
	if err != nil {
		log.Fatal(err)
	}
	defer leadership.Unlock(ctx) // Lead until leadership.Context() is done.

	for leader, err := range client.Observe(ctx, "scheduler") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("the leader is", leader.Value)
		break
	}
	// Output: the leader is 10.0.0.7:8080
}

func ExampleClient_Watch() {
	lock, err := client.Lock(ctx, "jobs/1")
	if err != nil {
		log.Fatal(err)
	}

	for event, err := range client.Watch(ctx, evermind.WatchOptions{Prefix: "jobs/", Snapshot: true}) {
		if err != nil {
			log.Fatal(err)
		}
		if event.Type == evermind.EventProgress { // The snapshot is complete.
			lock.Unlock(ctx)
			continue
		}
		fmt.Println(event.Type, event.Key)
		if event.Type == evermind.EventReleased {
			break
		}
	}
	// Output:
	// held jobs/1
	// released jobs/1
}
