//go:build unix

package waits

import "syscall"

// openFilesMax returns the limit on open files, which the runtime has raised to the hard limit.
func openFilesMax() uint64 {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return usualOpenFilesMax
	}
	return uint64(limit.Cur)
}
