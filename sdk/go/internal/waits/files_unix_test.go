//go:build unix

package waits

import (
	"syscall"
	"testing"
)

func TestSlotsAreAQuarterOfTheOpenFiles(t *testing.T) {
	// The large limit is first, because only root can raise a limit again.
	for _, test := range []struct {
		limit syscall.Rlimit
		slots int
	}{
		{syscall.Rlimit{Cur: 4096, Max: 4096}, 1000},
		{syscall.Rlimit{Cur: 200, Max: 200}, 50},
	} {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &test.limit); err != nil {
			t.Fatal(err)
		}
		if slots := defaultMax(); slots != test.slots {
			t.Errorf("got %d slots, want %d", slots, test.slots)
		}
	}
}
