package lease

import (
	"sync/atomic"
	"testing"
	"time"

	"evermind.sh/evermind/internal/clock"
)

func TestIdleKeepersShareOneTimer(t *testing.T) {
	const keepers = 1000
	var readings atomic.Int64
	clock.WallOffset = func() time.Duration { readings.Add(1); return 0 }
	for range keepers {
		k := &Keeper{}
		k.Start(clock.Now().Deadline(time.Hour))
		defer k.Stop()
	}
	readings.Store(0)
	time.Sleep(2 * tick)
	if count := readings.Load(); count >= keepers {
		t.Errorf("the clock was read %d times", count)
	}
}
