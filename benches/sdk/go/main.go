// The Go client of one system. ../languages.mjs describes the arguments, the input and the output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"evermind.sh/evermind"
	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

const lease = 10 * time.Second

// A cycle runs an empty routine under the lock of a key.
type cycle func(ctx context.Context, key string) error

func evermindCycle() cycle {
	client, err := evermind.New(evermind.Config{})
	if err != nil {
		log.Fatal(err)
	}
	routine := func(context.Context, *evermind.Lock) error { return nil }
	return func(ctx context.Context, key string) error {
		return client.Do(ctx, key, routine, evermind.WithLease(lease))
	}
}

func redsyncCycle(addresses []string) cycle {
	var pools []redsyncredis.Pool
	for _, address := range addresses {
		// Callers would wait for the default pool, which has 10 connections for each CPU core.
		client := redis.NewClient(&redis.Options{Addr: address, PoolSize: 256})
		pools = append(pools, goredis.NewPool(client))
	}
	locks := redsync.New(pools...)
	return func(ctx context.Context, key string) error {
		// By default, a request fails after 5 % of the lease, which one slow disk sync can exceed.
		mutex := locks.NewMutex(key, redsync.WithExpiry(lease), redsync.WithTimeoutFactor(0.5))
		if err := mutex.LockContext(ctx); err != nil {
			return err
		}
		_, err := mutex.UnlockContext(ctx)
		return err
	}
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func measure(run cycle, callers int, duration time.Duration) {
	var cycles atomic.Int64
	var group sync.WaitGroup
	start, cpu := time.Now(), cpuTime()
	for nth := range callers {
		group.Go(func() {
			for key := fmt.Sprint("bench/", nth); time.Since(start) < duration; cycles.Add(1) {
				if err := run(context.Background(), key); err != nil {
					log.Fatal(err)
				}
			}
		})
	}
	group.Wait()
	fmt.Println(cycles.Load(), time.Since(start).Seconds(), (cpuTime() - cpu).Seconds())
}

func main() {
	var run cycle
	if os.Args[1] == "evermind" {
		run = evermindCycle()
	} else {
		run = redsyncCycle(os.Args[2:])
	}
	for {
		var callers, ms int
		if _, err := fmt.Scanln(&callers, &ms); err != nil {
			return
		}
		measure(run, callers, time.Duration(ms)*time.Millisecond)
	}
}
