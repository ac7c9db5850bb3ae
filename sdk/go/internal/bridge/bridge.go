// Package bridge gives the integrations the parts of the client that are not public. Package evermind
// sets the variables, and so their types cannot be named here. gRPC's package internal does the same.
package bridge

var (
	// RenewGrant is a func(*evermind.Client, context.Context, evermind.Grant, time.Duration)
	// (evermind.Grant, error). It renews a grant once, and tries until the context is done.
	RenewGrant any

	// Scoped is an evermind.Option for the lock of a job whose end is certain to unlock it. Like the
	// lock of Client.Do, it stays renewed after the client is closed.
	Scoped any

	// Candidate is an evermind.Option that marks the metadata of an election. It must be the last option.
	Candidate any

	// Conclude is a func(*evermind.Lock, evermind.Outcome). It sets the outcome of a job as Client.Do
	// does, so it keeps a failure that the job itself has set.
	Conclude any

	// Warn is a func(*evermind.Client, string, error). It logs a warning with the client's logger.
	Warn any
)
