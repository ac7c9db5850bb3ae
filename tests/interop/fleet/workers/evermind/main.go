// The fleet of Evermind's Go clients, with default settings.
package main

import (
	"context"
	"log/slog"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/fleet"
)

func main() {
	fleet.Run(func(key string, lease time.Duration) (<-chan struct{}, error) {
		client, err := evermind.New(evermind.Config{Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			return nil, err
		}
		lock, err := client.Lock(context.Background(), key, evermind.WithLease(lease))
		if err != nil {
			_ = client.Close()
			return nil, err
		}
		return lock.Context().Done(), nil
	})
}
