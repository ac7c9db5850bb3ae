// Renewinglock works under a lock that renews itself, and gives up if the lock stays busy.
package main

import (
	"context"
	"errors"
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

	err = client.Do(context.Background(), "invoices", send,
		evermind.WithLease(30*time.Second), evermind.WithWait(2*time.Second))
	if errors.Is(err, evermind.ErrNotAcquired) {
		fmt.Println("another process holds the lock")
	} else if err != nil {
		log.Fatal(err) // An outage or a lost lock must not pass for a busy lock.
	}
}

func send(ctx context.Context, lock *evermind.Lock) error {
	for _, batch := range []int{1, 2} {
		if ctx.Err() != nil {
			return context.Cause(ctx) // Stops the work if the lock is lost.
		}
		fmt.Println("sending batch", batch, "with fencing token", lock.Token())
	}
	return nil
}
