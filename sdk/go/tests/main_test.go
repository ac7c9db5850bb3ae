// Package tests has the tests that the conformance suite cannot express. They share one cluster and
// one wall clock, so only tests that mostly wait, and do not set the clock, run in parallel.
package tests

import (
	"context"
	"errors"
	"log"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"evermind.sh/evermind"
	"evermind.sh/evermind/evermindtest"
	"evermind.sh/evermind/internal/clock"
	"evermind.sh/evermind/internal/transport"
)

// A time limit that a busy machine meets.
const testTimeout = 30 * time.Second

// A lease that no test outlasts.
var long = evermind.WithLease(time.Hour)

var (
	ctx        = context.Background()
	server     *evermindtest.Server
	wallOffset atomic.Int64
)

func TestMain(m *testing.M) {
	clock.WallOffset = func() time.Duration { return time.Duration(wallOffset.Load()) }
	// No test may depend on the machine's DNS.
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.ErrUnsupported
	}}
	var err error
	if server, err = evermindtest.Launch(); err != nil {
		log.Fatal(err)
	}
	code := m.Run()
	server.Close()
	if err := goleak.Find(); err != nil {
		log.Fatal(err)
	}
	os.Exit(code)
}

// connect returns a client of the shared cluster, with keys that no other test uses.
func connect(t testing.TB, changes ...func(*evermind.Config)) *evermind.Client {
	config := server.Config
	config.Prefix = transport.RandomID() + "/"
	config.Timeout = testTimeout
	for _, change := range changes {
		change(&config)
	}
	client := must(evermind.New(config))
	t.Cleanup(func() { client.Close() })
	return client
}

// connectTwice returns two clients with the same keys. The changes apply to the first.
func connectTwice(t *testing.T, changes ...func(*evermind.Config)) (first, second *evermind.Client) {
	prefix := transport.RandomID() + "/"
	same := func(config *evermind.Config) { config.Prefix = prefix }
	return connect(t, append(changes, same)...), connect(t, same)
}

func at(endpoints ...string) func(*evermind.Config) {
	return func(config *evermind.Config) { config.Endpoints = endpoints }
}

func within(timeout time.Duration) func(*evermind.Config) {
	return func(config *evermind.Config) { config.Timeout = timeout }
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func errorOf[T any](_ T, err error) error { return err }

// expect fails the test unless err matches target, which may be nil.
func expect(t *testing.T, err, target error) {
	t.Helper()
	if !errors.Is(err, target) {
		t.Fatalf("got the error %v, want %v", err, target)
	}
}

func eventually(t *testing.T, description string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(testTimeout); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out until %s", description)
		}
	}
}

func awaitFree(t *testing.T, client *evermind.Client, key string) {
	t.Helper()
	eventually(t, key+" is free", func() bool {
		return errors.Is(errorOf(client.Get(ctx, key)), evermind.ErrNotFound)
	})
}

func awaitWaiter(t *testing.T, client *evermind.Client, key string) {
	t.Helper()
	eventually(t, key+" has a waiter", func() bool { return must(client.Get(ctx, key)).Waiting == 1 })
}

func background(call func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- call() }()
	return result
}
