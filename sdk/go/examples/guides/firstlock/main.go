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
	defer client.Close()

	// [start lock]
	err = client.Do(context.Background(), "report", func(ctx context.Context, lock *evermind.Lock) error {
		fmt.Println("fencing token", lock.Token())
		return nil
	})
	// [end lock]
	if err != nil {
		log.Fatal(err)
	}
}
