package evermindk8s

import (
	"context"
	"sync"
	"time"
)

// A joiner makes contexts that end with their parent or with a term, and need no cancel function.
//
// controller-runtime gives each Reconcile a context with new values, and does not cancel it. A
// child of each would stay in memory for the whole term. So parents that have the same Done channel
// share one child, which is removed when it ends.
type joiner struct {
	term     context.Context
	children sync.Map // the parents' Done channel → context.Context
}

func (j *joiner) join(parent context.Context) context.Context {
	child, cancel := context.WithCancelCause(parent)
	if child.Err() != nil {
		// Contexts that have ended may share a channel, and still have different causes.
		cancel(nil)
		return child
	}
	done := parent.Done()
	if shared, exists := j.children.LoadOrStore(done, child); exists {
		cancel(nil)
		return &sharedContext{Context: shared.(context.Context), parent: parent}
	}
	stop := context.AfterFunc(j.term, func() { cancel(context.Cause(j.term)) })
	context.AfterFunc(child, func() {
		stop()
		j.children.Delete(done)
	})
	return child
}

// A sharedContext ends with the child of another parent, but has the values of its own parent.
type sharedContext struct {
	context.Context
	parent context.Context
}

func (c *sharedContext) Deadline() (time.Time, bool) { return c.parent.Deadline() }

func (c *sharedContext) Value(key any) any {
	// context.Cause finds the cancellable context by a private key, whose value is that context.
	if value := c.Context.Value(key); value == c.Context {
		return value
	}
	return c.parent.Value(key)
}
