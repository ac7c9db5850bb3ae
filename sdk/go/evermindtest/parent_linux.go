package evermindtest

import (
	"os/exec"
	"runtime"
	"syscall"
)

// stopWithThread makes cmd stop when this process dies. Linux ties the signal to the thread that
// starts cmd, so the calling goroutine keeps its thread, and must outlive cmd.
func stopWithThread(cmd *exec.Cmd) {
	runtime.LockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
}
