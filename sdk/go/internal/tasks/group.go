// Package tasks tracks background work, so that closing a client can wait for it.
package tasks

import "sync"

// Group is a [sync.WaitGroup] that refuses new tasks once it is closed.
type Group struct {
	mu      sync.Mutex
	closed  bool
	running sync.WaitGroup
}

// Enter registers a task, which must call Leave. It returns false if the group is closed.
func (g *Group) Enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.running.Add(1)
	}
	return !g.closed
}

// Leave ends a task.
func (g *Group) Leave() { g.running.Done() }

// Go runs task in a goroutine, unless the group is closed.
func (g *Group) Go(task func()) {
	if g.Enter() {
		g.Fork(task)
		g.Leave()
	}
}

// Fork runs task in a goroutine, even if the group is closed. Only a running task may call it.
func (g *Group) Fork(task func()) {
	g.running.Add(1)
	go func() {
		defer g.Leave()
		task()
	}()
}

// Close refuses new tasks, and waits for the running ones.
func (g *Group) Close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.running.Wait()
}
