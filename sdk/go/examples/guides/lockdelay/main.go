// Lockdelay works under a lock that stays closed for 15 s after its holder has failed.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"evermind.sh/evermind"
)

func main() {
	client, err := evermind.New(evermind.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	err = client.Do(context.Background(), "service/reports", build,
		evermind.WithLease(30*time.Second),
		evermind.WithLockDelay(15*time.Second),
		evermind.WithWait(evermind.Forever))
	if err != nil {
		log.Fatal(err)
	}
}

func build(ctx context.Context, lock *evermind.Lock) error {
	for _, report := range []string{"sales", "stock"} {
		if ctx.Err() != nil {
			return context.Cause(ctx) // Stops the work if the lock is lost.
		}
		fmt.Println("building", report, "with fencing token", lock.Token())
	}
	return nil
}
