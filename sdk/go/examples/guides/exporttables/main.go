package main

import (
	"context"
	"fmt"
	"log"
	"sync"
	"time"

	"evermind.sh/evermind"
)

func exportTable(ctx context.Context, client *evermind.Client, table string) error {
	return client.Do(ctx, "exports", func(ctx context.Context, _ *evermind.Lock) error {
		fmt.Println("start", table)
		select {
		case <-time.After(200 * time.Millisecond): // The work.
			fmt.Println("end", table)
			return nil
		case <-ctx.Done(): // The permit is lost.
			return context.Cause(ctx)
		}
	}, evermind.WithPermits(1, 3), evermind.WithWait(evermind.Forever))
}

func main() {
	client, err := evermind.New(evermind.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	var exports sync.WaitGroup
	for _, table := range []string{"orders", "users", "invoices"} {
		exports.Add(1)
		go func() {
			defer exports.Done()
			if err := exportTable(context.Background(), client, table); err != nil {
				log.Println(table, err)
			}
		}()
	}
	exports.Wait()
}
