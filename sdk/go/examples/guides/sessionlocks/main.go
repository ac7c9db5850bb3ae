// Sessionlocks holds two locks in one session.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"evermind.sh/evermind"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	client, err := evermind.New(evermind.Config{})
	if err != nil {
		return err
	}
	defer client.Close()

	session, err := client.NewSession(ctx, 15*time.Second)
	if err != nil {
		return err
	}
	defer session.Close(ctx) // Releases both locks.

	var locks []*evermind.Lock
	for _, key := range []string{"shards/1", "shards/2"} {
		lock, err := session.Lock(ctx, key, evermind.WithWait(evermind.Forever))
		if err != nil {
			return err
		}
		locks = append(locks, lock)
	}
	for _, lock := range locks {
		if err := context.Cause(lock.Context()); err != nil {
			return err // Stops the work if the lock or the session is lost.
		}
		fmt.Println("serving", lock.Key(), "with fencing token", lock.Token())
	}
	return nil
}
