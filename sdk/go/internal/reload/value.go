// Package reload keeps a setting up to date with its file.
package reload

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"evermind.sh/evermind/internal/clock"
)

// The time between two checks of a file, and the largest file in bytes.
const interval, sizeMax = time.Second, 4 << 20

// A bundle that was joined from several files has a byte order mark for each.
var marksAndIndentation = regexp.MustCompile(`(?m)^[\x{FEFF} \t]+`)

// File is a text file in UTF-8. Errors name its setting, because the path may be a misplaced secret.
type File struct{ Setting, Path string }

// Value is a constant, or the last valid content of its files. It is safe for concurrent use.
type Value[T any] struct {
	files   []File // Empty for a constant.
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

// Load returns the value of files. It fails if they cannot be read or parsed now. The parser gets the
// text of each file, without byte order marks and indentation.
func Load[T any](parse func([][]byte) (T, error), files ...File) (*Value[T], error) {
	v := &Value[T]{files: files, parse: parse}
	if err := v.read(); err != nil {
		return nil, err
	}
	for _, file := range files {
		if info, err := os.Stat(file.Path); err == nil && !info.Mode().IsRegular() {
			v.files = nil // A second read of a pipe could block.
		}
	}
	return v, nil
}

// Get returns the value, and reads the file at most once a second. A slow disk delays one caller.
func (v *Value[T]) Get() T {
	if v.files != nil && v.mu.TryLock() {
		defer v.mu.Unlock()
		if clock.Mono()-v.readAt >= interval {
			_ = v.read() // The file is being replaced, and the previous value stays.
		}
	}
	return *v.current.Load()
}

// Reload is like Get, but always reads the file.
func (v *Value[T]) Reload() T {
	if v.files != nil {
		v.mu.Lock()
		defer v.mu.Unlock()
		_ = v.read()
	}
	return *v.current.Load()
}

func (v *Value[T]) read() error {
	v.readAt = clock.Mono()
	var contents [][]byte
	var settings []string
	for _, file := range v.files {
		content, err := readText(file.Path)
		if pathError, ok := errors.AsType[*fs.PathError](err); ok {
			err = pathError.Err
		}
		if err != nil {
			return fmt.Errorf("%s: %w", file.Setting, err)
		}
		contents = append(contents, content)
		settings = append(settings, file.Setting)
	}
	if slices.EqualFunc(contents, v.contents, bytes.Equal) {
		return nil
	}
	value, err := v.parse(contents)
	if err != nil {
		return fmt.Errorf("%s: %w", strings.Join(settings, " with "), err)
	}
	v.contents = contents
	v.current.Store(&value)
	return nil
}

func readText(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, sizeMax+1))
	if len(content) > sizeMax {
		return nil, errors.New("it is larger than 4 MiB")
	}
	if !utf8.Valid(content) {
		return nil, errors.New("it is not UTF-8 text; hint: save it as UTF-8, not as UTF-16")
	}
	return marksAndIndentation.ReplaceAll(content, nil), err
}
