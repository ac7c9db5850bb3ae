package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"evermind.sh/evermind"
)

func main() {
	version := os.Args[1]
	client, err := evermind.New(evermind.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	deploy := func(ctx context.Context, _ *evermind.Lock) error {
		for _, step := range []string{"migrate", "restart"} {
			if ctx.Err() != nil { // The lock is lost.
				return context.Cause(ctx)
			}
			fmt.Println(step, version)
			time.Sleep(200 * time.Millisecond) // The step.
		}
		return nil
	}
	err = client.Do(context.Background(), "deploy/production", deploy,
		evermind.WithWait(30*time.Minute), evermind.WithLease(time.Minute),
		evermind.WithMetadata(map[string]string{"version": version}))
	if err != nil {
		log.Fatal(err)
	}
}
