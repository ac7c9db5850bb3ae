// Package transport sends calls to the nodes of one cluster, with retries, hedging, failover,
// batching and once-only operations. docs/reference/clients.md describes the protocol.
package transport

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"evermind.sh/evermind/internal/tasks"
)

// The paths of the calls that the transport treats specially.
const (
	Acquire   = "/lock/acquire"
	Extend    = "/lock/extend"
	Release   = "/lock/release"
	KeepAlive = "/v1/sessions/keepalive"
	Sessions  = "/v1/sessions"
)

// Call is an API request with its time limits.
type Call struct {
	// Path includes the query.
	Path string
	// Body is a JSON object. A call without a body is a GET.
	Body []byte
	// Window is the longest wait for a lock or an event.
	Window time.Duration
	// WindowMax is the longest wait that the server allows. If it is set, the transport adds the
	// retry fields to Body, and renews a longer wait.
	WindowMax time.Duration
	// Grace is the time for a response after the window. The default is 12 s.
	Grace time.Duration
	// Hedge is the time without a response after which the next node gets the request too. The
	// default is 1 s, and no hedging with one endpoint.
	Hedge time.Duration
	// Timeout limits the whole call. Only calls with a timeout run after [Transport.Drain].
	Timeout time.Duration
	// Once forbids repeating a request that may have taken effect.
	Once bool
	// Alone forbids batching, so that a cancellation closes the connection.
	Alone bool
	// Operation numbers the call, and stays open after it. By default, a write has its own.
	Operation *Operation
}

// Transport is safe for concurrent use.
type Transport struct {
	http          *http.Transport
	authorization string
	log           *slog.Logger
	endpoints     *endpoints
	cluster       cluster
	counters      counters
	batcher       batcher
	requests      tasks.Group
	draining      chan struct{}
	drain         sync.Once
	open          context.Context
	close         context.CancelFunc
}

// New returns a transport without connecting. Only urls is required.
func New(urls []string, apiKey string, config *tls.Config, log *slog.Logger) (*Transport, error) {
	endpoints, err := parseEndpoints(urls)
	if err != nil {
		return nil, err
	}
	if config = config.Clone(); config != nil {
		config.NextProtos = nil
	}
	t := &Transport{log: log, endpoints: endpoints, draining: make(chan struct{})}
	// There is no proxy, which could read the API key, and no limit on connections, with which waits
	// would block renewals. The dialer turns HTTP/2 off: a hedged request needs its own connection.
	t.http = &http.Transport{
		DialContext:            (&net.Dialer{Timeout: requestMax}).DialContext,
		TLSClientConfig:        config,
		TLSHandshakeTimeout:    requestMax,
		DisableCompression:     true,
		MaxIdleConnsPerHost:    128,
		IdleConnTimeout:        time.Minute, // The server closes idle connections after 75 s.
		MaxResponseHeaderBytes: 64 << 10,
	}
	if apiKey != "" {
		t.authorization = "Bearer " + apiKey
	}
	t.batcher = batcher{
		lanes: map[lane][]*attempt{}, pausedUntil: map[string]time.Duration{}, singles: map[string]int{},
	}
	t.open, t.close = context.WithCancel(context.Background())
	return t, nil
}

// Do sends a call to each endpoint in turn until it has a final reply, which may be a failure.
func (t *Transport) Do(ctx context.Context, call Call) Reply {
	if call.Operation == nil {
		switch call.Path {
		case Acquire, Extend, Release, Sessions:
			call.Operation = t.Begin(call)
			defer call.Operation.End()
		}
	}
	f := newFailover(ctx, t, call)
	defer f.stop()
	return f.run()
}

// MoveOn moves later calls away from a busy node, at most once a minute.
func (t *Transport) MoveOn() { t.endpoints.moveOn() }

// Drain fails all pending and later calls that have no timeout, with the code [Closed].
func (t *Transport) Drain() { t.drain.Do(func() { close(t.draining) }) }

// Draining returns a channel that is closed by [Transport.Drain].
func (t *Transport) Draining() <-chan struct{} { return t.draining }

// Close fails all calls, waits for their requests to end, and closes all connections.
func (t *Transport) Close() {
	t.Drain()
	t.close()
	t.requests.Close()
	t.http.CloseIdleConnections()
}
