//go:build unix

package waits

import (
	"syscall"
	"testing"
)

func TestSlotsAreAQuarterOfTheOpenFiles(t *testing.T) {
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 200, Max: 200}); err != nil {
		t.Fatal(err)
	}
	if slots := defaultMax(); slots != 50 {
		t.Errorf("got %d slots", slots)
	}
}
