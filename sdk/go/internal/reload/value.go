// Package reload keeps a setting up to date with its file.
package reload

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"evermind.sh/evermind/internal/clock"
)

// The time between two checks of a file, and the largest file in bytes.
const interval, sizeMax = time.Second, 4 << 20

// Value is a constant, or the last valid content of its files. It is safe for concurrent use.
type Value[T any] struct {
	paths   []string // Empty for a constant.
	parse   func([][]byte) (T, error)
	current atomic.Pointer[T]

	mu       sync.Mutex
	contents [][]byte
	readAt   time.Duration
}

// Constant returns a value that never changes.
func Constant[T any](value T) *Value[T] {
	v := &Value[T]{}
	v.current.Store(&value)
	return v
}

// File returns the value of a file. It fails if the file cannot be read or parsed now.
func File[T any](path string, parse func([]byte) (T, error)) (*Value[T], error) {
	return Files([]string{path}, func(contents [][]byte) (T, error) { return parse(contents[0]) })
}

// Files is like [File] for a value that consists of several files.
func Files[T any](paths []string, parse func([][]byte) (T, error)) (*Value[T], error) {
	v := &Value[T]{paths: paths, parse: parse}
	if err := v.read(); err != nil {
		return nil, err
	}
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			v.paths = nil // A second read of a pipe could block.
		}
	}
	return v, nil
}

// Get returns the value, and reads the file at most once a second. A slow disk delays one caller.
func (v *Value[T]) Get() T {
	if v.paths != nil && v.mu.TryLock() {
		defer v.mu.Unlock()
		if clock.Mono()-v.readAt >= interval {
			_ = v.read() // The file is being replaced, and the previous value stays.
		}
	}
	return *v.current.Load()
}

// Reload is like Get, but always reads the file.
func (v *Value[T]) Reload() T {
	if v.paths != nil {
		v.mu.Lock()
		defer v.mu.Unlock()
		_ = v.read()
	}
	return *v.current.Load()
}

func (v *Value[T]) read() error {
	v.readAt = clock.Mono()
	var contents [][]byte
	for _, path := range v.paths {
		content, err := readFile(path)
		if err != nil {
			return err
		}
		contents = append(contents, content)
	}
	if slices.EqualFunc(contents, v.contents, bytes.Equal) {
		return nil
	}
	value, err := v.parse(contents)
	if err == nil {
		v.contents = contents
		v.current.Store(&value)
	}
	return err
}

func readFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, sizeMax+1))
	if len(content) > sizeMax {
		return nil, errors.New("it is larger than 4 MiB")
	}
	return content, err
}
