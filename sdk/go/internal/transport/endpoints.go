package transport

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"strings"
	"sync"
	"time"

	"evermind.sh/evermind/internal/clock"
)

// endpoints selects nodes in round-robin order. A position only grows, so the higher of two is the
// more recent choice. Its value modulo the number of nodes is the index.
type endpoints struct {
	urls []string

	mu       sync.Mutex
	position int
	nextMove time.Duration
}

func parseEndpoints(texts []string) (*endpoints, error) {
	// Random, so that clients with the same list do not all use its first node.
	e := &endpoints{position: rand.IntN(len(texts))}
	for i, text := range texts {
		u, err := url.Parse(strings.TrimSpace(text))
		if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" ||
			u.User != nil || strings.ContainsAny(text, "?#") {
			// The text may contain a password.
			return nil, fmt.Errorf("endpoint %d must look like http://host:port or https://host:port", i+1)
		}
		e.urls = append(e.urls, strings.TrimRight(u.String(), "/"))
	}
	return e, nil
}

func (e *endpoints) url(position int) string { return e.urls[position%len(e.urls)] }

// current returns the position for the next call.
func (e *endpoints) current() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.position
}

// stay makes later calls use a position, unless another call has failed over to a later one.
func (e *endpoints) stay(position int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.position = max(e.position, position)
}

// leave moves later calls past a position that failed, unless they have already moved on.
func (e *endpoints) leave(position int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.position == position {
		e.position++
	}
}

func (e *endpoints) moveOn() {
	e.mu.Lock()
	defer e.mu.Unlock()
	// The other nodes may be busy too, or unreachable.
	if now := clock.Mono(); now >= e.nextMove {
		e.nextMove = now + time.Minute
		e.position++
	}
}
