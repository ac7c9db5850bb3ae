package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"time"

	"evermind.sh/evermind/internal/clock"
)

// The time for DNS, TCP and TLS. A connection that is too late for its request serves the next.
const dialMax = 10 * time.Second

// The server closes idle connections after 75 s.
const idleMax = time.Minute

// abortKey is the context key of a context whose cancellation aborts a dial.
type abortKey struct{}

// newPool returns the connections of a lane. There is no proxy, which could read the API key. The
// dialers turn HTTP/2 off: a hedged request needs its own connection.
func (t *Transport) newPool(n *node, kind laneKind) *http.Transport {
	pool := &http.Transport{
		DialContext: func(ctx context.Context, _, target string) (net.Conn, error) {
			return n.dial(ctx, target, nil)
		},
		DialTLSContext: func(ctx context.Context, _, target string) (net.Conn, error) {
			return t.dialTLS(ctx, n, target)
		},
		DisableCompression:     true,
		MaxIdleConnsPerHost:    widths[kind],
		IdleConnTimeout:        idleMax,
		MaxResponseHeaderBytes: 64 << 10,
	}
	if kind != waits {
		pool.MaxConnsPerHost = widths[kind]
	}
	return pool
}

// PrepareRenewals connects the lane for renewals in the background, unless it was used recently. In
// a process with many busy goroutines a handshake takes seconds, which a renewal does not have.
func (t *Transport) PrepareRenewals() {
	t.mu.Lock()
	defer t.mu.Unlock()
	l, now := t.current.lanes[renewals], clock.Mono()
	if now < l.warmUntil || t.config.RoundTripper != nil {
		return
	}
	l.warmUntil = now + dialMax + idleMax
	t.tasks.Go(func() {
		// net/http dials only for a request. If that is cancelled, the connection joins the pool.
		ctx, cancel := context.WithTimeout(t.accepting, dialMax)
		defer cancel()
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{ConnectStart: func(_, _ string) { cancel() }})
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, l.node.endpoint.url+"/readyz", nil)
		if err != nil {
			return
		}
		if response, err := l.pool.RoundTrip(request); err == nil {
			response.Body.Close()
		}
	})
}

func (t *Transport) dialTLS(ctx context.Context, n *node, target string) (net.Conn, error) {
	config := cmp.Or(t.config.TLS.Clone(), &tls.Config{})
	config.ServerName, config.NextProtos = cmp.Or(config.ServerName, n.endpoint.host), nil
	if t.config.RootCAs == nil {
		return n.dial(ctx, target, config)
	}
	config.RootCAs = t.config.RootCAs.Get()
	conn, err := n.dial(ctx, target, config)
	if errors.As(err, new(*tls.CertificateVerificationError)) {
		if roots := t.config.RootCAs.Reload(); roots != config.RootCAs {
			config = config.Clone()
			config.RootCAs = roots
			return n.dial(ctx, target, config)
		}
	}
	return conn, err
}

// dial connects to the node at the port of target, with TLS unless config is nil.
func (n *node) dial(ctx context.Context, target string, config *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialMax)
	defer cancel()
	if abort, ok := ctx.Value(abortKey{}).(context.Context); ok {
		defer context.AfterFunc(abort, cancel)()
	}
	if _, port, err := net.SplitHostPort(target); err == nil && n.address.IsValid() {
		target = net.JoinHostPort(n.address.Unmap().String(), port)
	}
	if config == nil {
		return new(net.Dialer).DialContext(ctx, "tcp", target)
	}
	return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", target)
}
