//go:build !unix

package waits

func openFilesMax() uint64 { return usualOpenFilesMax }
