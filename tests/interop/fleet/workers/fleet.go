// Package fleet runs many separate clients in one process. Each has its own connections and one lock.
package fleet

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Hold starts a client, and acquires a lock. A lease of 0 stands for the library's default. The context
// ends if the lock is lost.
type Hold func(key string, lease time.Duration) (context.Context, error)

// Dials counts the connection attempts of all clients.
var Dials atomic.Int64

type report struct {
	Held    int    `json:"held"` // Including the locks that were lost later.
	Refused int    `json:"refused"`
	NoRoom  int    `json:"noRoom"` // The refused clients whose error says that the cluster is full.
	Lost    int    `json:"lost"`
	Dials   int64  `json:"dials"`
	Error   string `json:"error"` // The last cause of a loss, or of another refusal.
}

// Run starts the clients, and prints a line of JSON for each line of its input.
func Run(hold Hold) {
	clients := flag.Int("clients", 1, "the number of clients")
	lease := flag.Duration("lease", 0, "the lease of each lock, or 0 for the default of the library")
	interval := flag.Duration("interval", 5*time.Millisecond, "the time between the starts of two clients")
	flag.Parse()
	// Collecting the heap of thousands of clients would take a fifth of their CPU time in a failover.
	debug.SetGCPercent(400)
	debug.SetMemoryLimit(4 << 30)

	var mu sync.Mutex
	var counts report
	update := func(change func()) {
		mu.Lock()
		defer mu.Unlock()
		change()
	}
	run := func(key string) {
		held, err := hold(key, *lease)
		if err != nil {
			update(func() {
				counts.Refused++
				if strings.Contains(err.Error(), "no room for more clients") {
					counts.NoRoom++
				} else {
					counts.Error = err.Error()
				}
			})
			return
		}
		update(func() { counts.Held++ })
		<-held.Done()
		update(func() {
			counts.Lost++
			counts.Error = context.Cause(held).Error()
		})
	}
	go func() {
		ticks := time.Tick(*interval)
		for i := range *clients {
			<-ticks
			go run(fmt.Sprint("fleet/", os.Getpid(), "/", i))
		}
	}()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		update(func() {
			counts.Dials = Dials.Load()
			_ = json.NewEncoder(os.Stdout).Encode(counts)
		})
	}
}
