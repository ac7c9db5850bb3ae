// Package reload keeps a setting up to date with its file.
package reload

import (
	"bytes"
	"errors"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"evermind.sh/evermind/internal/clock"
)

// The time between two checks of a file, and the largest file in bytes.
const interval, sizeMax = time.Second, 4 << 20

// Value is a constant, or the last valid content of a file. It is safe for concurrent use.
type Value[T any] struct {
	path    string // Empty for a constant.
	parse   func([]byte) (T, error)
	current atomic.Pointer[T]

	mu      sync.Mutex
	content []byte
	readAt  time.Duration
}

// Constant returns a value that never changes.
func Constant[T any](value T) *Value[T] {
	v := &Value[T]{}
	v.current.Store(&value)
	return v
}

// File returns the value of a file. It fails if the file cannot be read or parsed now.
func File[T any](path string, parse func([]byte) (T, error)) (*Value[T], error) {
	v := &Value[T]{path: path, parse: parse}
	if err := v.read(); err != nil {
		return nil, err
	}
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		v.path = "" // A second read of a pipe could block.
	}
	return v, nil
}

// Get returns the value, and reads the file at most once a second. A slow disk delays one caller.
func (v *Value[T]) Get() T {
	if v.path != "" && v.mu.TryLock() {
		defer v.mu.Unlock()
		if clock.Mono()-v.readAt >= interval {
			_ = v.read() // The file is being replaced, and the previous value stays.
		}
	}
	return *v.current.Load()
}

// Reload is like Get, but always reads the file.
func (v *Value[T]) Reload() T {
	if v.path != "" {
		v.mu.Lock()
		defer v.mu.Unlock()
		_ = v.read()
	}
	return *v.current.Load()
}

func (v *Value[T]) read() error {
	v.readAt = clock.Mono()
	file, err := os.Open(v.path)
	if err != nil {
		return err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, sizeMax+1))
	switch {
	case err != nil:
		return err
	case len(content) > sizeMax:
		return errors.New("it is larger than 4 MiB")
	case v.content != nil && bytes.Equal(content, v.content):
		return nil
	}
	value, err := v.parse(content)
	if err == nil {
		v.content = content
		v.current.Store(&value)
	}
	return err
}
