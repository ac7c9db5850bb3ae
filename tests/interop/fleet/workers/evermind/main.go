// The fleet of Evermind's Go clients, with default settings.
package main

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptrace"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/fleet"
)

// dialCounter counts connection attempts. The kernel's count includes the attempts between the nodes.
type dialCounter struct{ next http.RoundTripper }

func (c dialCounter) RoundTrip(request *http.Request) (*http.Response, error) {
	trace := &httptrace.ClientTrace{ConnectStart: func(_, _ string) { fleet.Dials.Add(1) }}
	return c.next.RoundTrip(request.WithContext(httptrace.WithClientTrace(request.Context(), trace)))
}

func main() {
	fleet.Run(func(key string, lease time.Duration) (context.Context, error) {
		client, err := evermind.New(evermind.Config{
			Logger:        slog.New(slog.DiscardHandler),
			WrapTransport: func(next http.RoundTripper) http.RoundTripper { return dialCounter{next} },
		})
		if err != nil {
			return nil, err
		}
		var options []evermind.Option
		if lease > 0 {
			options = append(options, evermind.WithLease(lease))
		}
		lock, err := client.Lock(context.Background(), key, options...)
		if err != nil {
			_ = client.Close()
			return nil, err
		}
		return lock.Context(), nil
	})
}
