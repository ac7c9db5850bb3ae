package lease

import (
	"maps"
	"slices"
	"sync"
	"time"

	"evermind.sh/evermind/internal/clock"
)

// The interval at which the clocks are compared, and the smallest difference that counts as a jump.
const tick, jumpMin = 150 * time.Millisecond, 50 * time.Millisecond

// clockMonitor checks its keepers when the wall clock jumps, because their timers stop while the machine
// sleeps. It has one timer, and none without keepers.
type clockMonitor struct {
	mu        sync.Mutex
	keepers   map[*Keeper]struct{}
	isRunning bool
	offset    time.Duration // The difference between the clocks after the last jump.
}

// monitor serves all clients of the process.
var monitor clockMonitor

func (m *clockMonitor) add(k *Keeper) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.isRunning {
		m.isRunning, m.keepers, m.offset = true, map[*Keeper]struct{}{}, clockOffset()
		time.AfterFunc(tick, m.compareClocks)
	}
	m.keepers[k] = struct{}{}
}

func (m *clockMonitor) remove(k *Keeper) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.keepers, k)
}

func (m *clockMonitor) compareClocks() {
	var affected []*Keeper
	m.mu.Lock()
	if offset := clockOffset(); (offset - m.offset).Abs() >= jumpMin {
		m.offset, affected = offset, slices.Collect(maps.Keys(m.keepers))
	}
	m.isRunning = len(m.keepers) > 0
	if !m.isRunning {
		m.mu.Unlock()
		return
	}
	time.AfterFunc(tick, m.compareClocks)
	m.mu.Unlock()
	for _, k := range affected {
		k.Check()
	}
}

func clockOffset() time.Duration {
	now := clock.Now()
	return now.Wall - now.Mono
}
