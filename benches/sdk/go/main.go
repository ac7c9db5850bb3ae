// The Go client of one system. ../program.mjs describes the arguments, the input and the output.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"math"
	"os"
	"reflect"
	"slices"
	"sync"
	"syscall"
	"time"

	"evermind.sh/evermind"
	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

const lease = 10 * time.Second

// A locker runs a routine under the lock of a key.
type locker func(ctx context.Context, key string, routine func()) error

func evermindLocker(isSync bool) locker {
	var config evermind.Config
	if isSync { // The SDK of a baseline may not have the field.
		reflect.ValueOf(&config).Elem().FieldByName("DisableAsyncRelease").SetBool(true)
	}
	client, err := evermind.New(config)
	if err != nil {
		log.Fatal(err)
	}
	return func(ctx context.Context, key string, routine func()) error {
		return client.Do(ctx, key, func(context.Context, *evermind.Lock) error {
			routine()
			return nil
		}, evermind.WithLease(lease))
	}
}

func redsyncLocker(addresses []string) locker {
	var pools []redsyncredis.Pool
	for _, address := range addresses {
		// Callers would wait for the default pool, which has 10 connections for each CPU core.
		client := redis.NewClient(&redis.Options{Addr: address, PoolSize: 256})
		pools = append(pools, goredis.NewPool(client))
	}
	locks := redsync.New(pools...)
	return func(ctx context.Context, key string, routine func()) error {
		// By default, a request fails after 5 % of the lease, which one slow disk sync can exceed.
		mutex := locks.NewMutex(key, redsync.WithExpiry(lease), redsync.WithTimeoutFactor(0.5),
			redsync.WithTries(math.MaxInt))
		if err := mutex.LockContext(ctx); err != nil {
			return err
		}
		routine()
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

// load is one line of the input.
type load struct {
	callers, durationMs, workMs int
	key, keys                   string
}

func (l load) repeat(withLock locker, caller int, deadline time.Time) (cycles [][4]int64) {
	for nth := 0; len(cycles) == 0 || time.Now().Before(deadline); {
		key := fmt.Sprintf("%s/%d/%d", l.key, caller, nth)
		var granted, worked int64
		called := time.Now().UnixMicro()
		err := withLock(context.Background(), key, func() {
			granted = time.Now().UnixMicro()
			time.Sleep(time.Duration(l.workMs) * time.Millisecond)
			worked = time.Now().UnixMicro()
		})
		if err != nil {
			log.Fatal(err)
		}
		cycles = append(cycles, [4]int64{called, granted, worked, time.Now().UnixMicro()})
		if l.keys == "fresh" {
			nth++
		}
	}
	return cycles
}

func (l load) measure(withLock locker) {
	var group sync.WaitGroup
	cycles := make([][][4]int64, l.callers)
	deadline, cpu := time.Now().Add(time.Duration(l.durationMs)*time.Millisecond), cpuTime()
	for caller := range cycles {
		group.Go(func() { cycles[caller] = l.repeat(withLock, caller, deadline) })
	}
	group.Wait()
	result := []any{(cpuTime() - cpu).Microseconds(), slices.Concat(cycles...)}
	if err := json.NewEncoder(os.Stdout).Encode(result); err != nil {
		log.Fatal(err)
	}
}

func main() {
	var withLock locker
	if system := os.Args[1]; system == "redis" {
		withLock = redsyncLocker(os.Args[2:])
	} else {
		withLock = evermindLocker(system == "evermind-sync")
	}
	for {
		var l load
		if _, err := fmt.Scanln(&l.callers, &l.durationMs, &l.workMs, &l.key, &l.keys); err != nil {
			return
		}
		l.measure(withLock)
	}
}
