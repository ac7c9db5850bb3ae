package transport

import (
	"strconv"
	"strings"
	"sync"
)

// cluster is the cluster with the highest first fencing token that has responded. See "Cluster
// identity" in docs/reference/clients.md.
type cluster struct {
	mu    sync.Mutex
	id    string
	first int64
}

// name returns the id for the header of a request, or "" if no cluster is known.
func (c *cluster) name() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.id
}

// admit records the header of a response, and returns false if it is from an older cluster.
func (c *cluster) admit(header string) bool {
	id, token, _ := strings.Cut(header, "/")
	first, err := strconv.ParseInt(token, 10, 64)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil && first > c.first {
		c.id, c.first = id, first
	}
	return id == "" || c.id == "" || id == c.id
}
