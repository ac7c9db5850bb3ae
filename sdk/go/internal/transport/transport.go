// Package transport sends calls to the nodes of one cluster, with retries, hedging, failover,
// batching and once-only operations. docs/internals/client-protocol.md describes the protocol.
//
// A call (call.go) makes attempts. The transport picks a node for each attempt (picker.go), where
// it joins a request queue (queue.go). It leaves the queue in an exchange (exchange.go): one HTTP
// request, with one attempt or a batch. The exchange hedges and retries all its calls in one step,
// so a batch stays a batch, and the caller's goroutine wakes only for the outcome.
//
// The mutex of [Transport] guards all of these. It is never held during I/O or a callback.
package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"evermind.sh/evermind/internal/clock"
	"evermind.sh/evermind/internal/reload"
	"evermind.sh/evermind/internal/tasks"
)

// The paths of the calls that the transport treats specially.
const (
	Acquire      = "/lock/acquire"
	Extend       = "/lock/extend"
	Release      = "/lock/release"
	Sessions     = "/v1/sessions"
	KeepAlive    = "/v1/sessions/keepalive"
	CloseSession = "/v1/sessions/close"
)

// Config configures a [Transport]. Endpoints, APIKey and Timeout are required.
type Config struct {
	Endpoints []string
	APIKey    *reload.Value[string]
	// TokenProvider replaces APIKey. It needs OnProviderError, which gets the first of its
	// consecutive errors.
	TokenProvider   func(context.Context) (string, error)
	OnProviderError func(error)
	// Timeout is the default of [Call.Timeout].
	Timeout   time.Duration
	UserAgent string
	TLS       *tls.Config
	// RootCAs replaces the field of TLS.
	RootCAs *reload.Value[*x509.CertPool]
	// Certificate is the optional client certificate.
	Certificate *reload.Value[*tls.Certificate]
	// Wrap optionally wraps the sender of all requests.
	Wrap func(http.RoundTripper) http.RoundTripper
	// TraceParent returns the traceparent header of a call, or "".
	TraceParent func(context.Context) string
	// OnRetry is called before a request is repeated or hedged. It must not block.
	OnRetry func(ctx context.Context, endpoint string, reason *Reply)
}

// Transport sends the calls of one client. It is safe for concurrent use.
//
// A long poll gains nothing at the leader, which limits their number. So when `current` moves to
// the leader, long polls stay at `watched`, the node that answered the last one.
//
// When its node is busy, the client moves to another ([Transport.MoveOn]). The others may be just
// as busy, so it does not move again before the monotonic time `nextMove`.
type Transport struct {
	config   Config
	sender   http.RoundTripper
	provider *provider // Nil without a token provider.
	cluster  cluster
	keys     keyExchange
	counters counters
	tasks    tasks.Group
	waking   atomic.Pointer[sync.WaitGroup] // The callers of the last batch that was answered.

	// A client shuts down in two steps. [Transport.Drain] cancels `accepting`, which ends all calls
	// but releases and renewals. [Transport.Close] cancels `open`, which ends those too.
	accepting, open context.Context
	drain, close    context.CancelFunc

	mu       sync.Mutex
	nodes    []*node
	current  *node // The node for new calls, unless it is slow.
	watched  *node // The node for new long polls, unless it is slow.
	nextMove time.Duration
	throttle retryThrottle
	search   leaderSearch
}

// route has the properties of a path. The zero value applies to all other paths.
//
// If a path is `numbered`, all attempts of a call carry the same operation number, so that the
// cluster applies the call only once.
type route struct {
	priority priority
	batchOp  string // The name in a batch, or "" if the call needs a single request.
	numbered bool
}

var routes = map[string]route{
	Acquire:      {priority: priorityNormal, batchOp: "acquire", numbered: true},
	Extend:       {priority: priorityRenewal, batchOp: "extend", numbered: true},
	Release:      {priority: priorityRelease, batchOp: "release", numbered: true},
	Sessions:     {priority: priorityNormal, numbered: true},
	KeepAlive:    {priority: priorityRenewal, batchOp: "keepAlive"},
	CloseSession: {priority: priorityRelease},
}

// New returns a transport without connecting.
func New(config Config) (*Transport, error) {
	t := &Transport{config: config, sender: pools{}}
	if config.Wrap != nil {
		if t.sender = config.Wrap(t.sender); t.sender == nil {
			return nil, errors.New("WrapTransport must not return nil")
		}
	}
	if config.TokenProvider != nil {
		t.provider = &provider{t: t}
	}
	if err := t.addEndpoints(config.Endpoints); err != nil {
		return nil, err
	}
	t.open, t.close = context.WithCancel(context.Background())
	t.accepting, t.drain = context.WithCancel(t.open)
	return t, nil
}

// Do sends a call until it has a final reply, which may be a failure, or reaches its time limit.
func (t *Transport) Do(ctx context.Context, spec CallSpec) Reply {
	if spec.Operation == nil && routes[spec.Path].numbered && !spec.IsIdempotent {
		spec.Operation = t.Begin(spec)
		defer spec.Operation.End()
	}
	c := t.newCall(ctx, spec)
	client := t.accepting
	if c.priority == priorityRelease {
		client = t.open
	}
	if ctx.Err() == nil && client.Err() == nil {
		t.mu.Lock()
		c.origin = t.current
		t.dispatch(c.next(nil))
		t.mu.Unlock()
	}
	t.await(c, client)
	// When a batch is answered, many of its callers make their next call at once. The next batch
	// waits until they have all returned (`awaitCallers`), so this caller reports its return.
	if c.answeredBy != nil {
		c.answeredBy.callers.Done()
	}
	return c.reply
}

// await returns when the call has ended. It ends a call that is interrupted or out of time.
func (t *Transport) await(c *call, client context.Context) {
	limit := time.NewTimer(c.expires - clock.Mono())
	defer limit.Stop()
	select {
	case <-c.done:
		return
	case <-limit.C:
		c.awaitBody()
	case <-c.ctx.Done():
	case <-client.Done():
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case c.ended:
	case c.ctx.Err() != nil:
		c.end(Reply{Code: Cancelled})
	case client.Err() != nil:
		c.end(Reply{Code: Closed, Message: "the client is closed"})
	default:
		c.end(c.timedOut())
	}
}

// Drain fails all pending and later calls except releases and renewals, with the code [Closed].
func (t *Transport) Drain() { t.drain() }

// Draining returns a channel that is closed by [Transport.Drain].
func (t *Transport) Draining() <-chan struct{} { return t.accepting.Done() }

// Closed returns a channel that is closed by [Transport.Close].
func (t *Transport) Closed() <-chan struct{} { return t.open.Done() }

// Close fails all calls, which ends their requests, and closes all connections.
func (t *Transport) Close() {
	t.close()
	t.tasks.Wait(time.Second) // The application's wrapper or provider may ignore a cancellation.
	t.mu.Lock()
	nodes := t.nodes
	t.mu.Unlock()
	for _, n := range nodes {
		n.pool.CloseIdleConnections()
	}
}
