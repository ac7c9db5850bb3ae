package main

import (
	"context"
	"fmt"
	"log"

	"evermind.sh/evermind"
)

func main() {
	client, err := evermind.New(evermind.Config{})
	if err != nil {
		log.Fatal(err)
	}
	pool := []string{"staging/a", "staging/b", "staging/c"}
	err = client.Do(context.Background(), pool[0], deploy, evermind.WithAnyOf(pool...))
	client.Close()
	if err != nil {
		log.Fatal(err)
	}
}

func deploy(ctx context.Context, lock *evermind.Lock) error {
	fmt.Println("deploying to", lock.Key())
	return ctx.Err()
}
