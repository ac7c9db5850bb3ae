//go:build !linux

package evermindtest

import "os/exec"

func stopWithThread(*exec.Cmd) {}
