// Command overload is the Go client's worker for the overload test.
// tests/interop/overload/README.md defines its protocol.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"time"

	"evermind.sh/evermind"
)

type report struct {
	mu               sync.Mutex
	Succeeded        int            `json:"succeeded"`
	Failed           map[string]int `json:"failed"`
	LongestAcquireMs int64          `json:"longestAcquireMs"`
	LongestReleaseMs int64          `json:"longestReleaseMs"`
	Lost             int            `json:"lost"`
	CallerThreads    int            `json:"callerThreads"`
}

func main() {
	client := must(evermind.New(evermind.Config{}))
	defer client.Close()
	locks := hold(client, must(strconv.Atoi(os.Getenv("LOCKS"))))
	r := &report{Failed: map[string]int{}}
	start, stop := make(chan struct{}), make(chan struct{})
	callers := spawn(must(strconv.Atoi(os.Getenv("CALLERS"))), func(caller int) {
		<-start
		for round := 0; ; round++ {
			r.cycle(client, fmt.Sprintf("call-%d-%d", caller, round))
			select {
			case <-stop:
				return
			case <-time.After(time.Second):
			}
		}
	})
	fmt.Println("ready")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		switch lines.Text() {
		case "go":
			close(start)
		case "stop":
			close(stop)
			callers.Wait()
			for _, lock := range locks {
				if lock.Context().Err() != nil {
					r.Lost++
				}
			}
			fmt.Printf("%s\n", must(json.Marshal(r)))
		}
	}
}

func hold(client *evermind.Client, count int) []*evermind.Lock {
	const workers = 64
	locks := make([]*evermind.Lock, count)
	spawn(workers, func(worker int) {
		for i := worker; i < count; i += workers {
			locks[i] = must(client.Lock(context.Background(), fmt.Sprint("held-", i)))
		}
	}).Wait()
	return locks
}

func (r *report) cycle(client *evermind.Client, key string) {
	var granted time.Time
	began := time.Now()
	err := client.Do(context.Background(), key, func(context.Context, *evermind.Lock) error {
		granted = time.Now()
		return nil
	}, evermind.WithWait(0))
	ended := time.Now()
	if granted.IsZero() {
		granted = ended
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.LongestAcquireMs = max(r.LongestAcquireMs, granted.Sub(began).Milliseconds())
	r.LongestReleaseMs = max(r.LongestReleaseMs, ended.Sub(granted).Milliseconds())
	var failure *evermind.Error
	switch {
	case err == nil:
		r.Succeeded++
	case errors.As(err, &failure):
		r.Failed[failure.Code]++
	default:
		log.Fatal(err)
	}
}

func spawn(count int, task func(int)) *sync.WaitGroup {
	var group sync.WaitGroup
	group.Add(count)
	for i := range count {
		go func() {
			defer group.Done()
			task(i)
		}()
	}
	return &group
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
