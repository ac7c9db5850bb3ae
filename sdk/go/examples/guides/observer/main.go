package main

import (
	"cmp"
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

	for leader, err := range client.Observe(context.Background(), "scheduler") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("leader:", cmp.Or(leader.Value, "none"))
	}
}
