package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"evermind.sh/evermind"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	// SIGTERM before the election is not a failure.
	if err := run(ctx, os.Args[1]); err != nil && !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}

func run(ctx context.Context, name string) error {
	client, err := evermind.New(evermind.Config{})
	if err != nil {
		return err
	}
	defer client.Close()

	term, err := client.Campaign(ctx, "scheduler", name, evermind.WithLease(3*time.Second))
	if err != nil {
		return err
	}
	fmt.Println(name, "leads with token", term.Token())
	// ctx is done after SIGTERM, and the term's context when leadership is lost.
	for ctx.Err() == nil && term.Context().Err() == nil {
		time.Sleep(100 * time.Millisecond) // One step of the leader's work.
	}
	fmt.Println(name, "has stopped")
	return term.Unlock(context.Background())
}
