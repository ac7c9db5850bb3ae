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

// abortKey is the context key of the request's own context, whose cancellation net/http hides from
// a dial.
type abortKey struct{}

// newPool returns the connections of a lane. There is no proxy, which could read the API key. The
// dialers turn HTTP/2 off: a hedged request needs its own connection.
func (l *lane) newPool() *http.Transport {
	pool := &http.Transport{
		DialContext: func(ctx context.Context, _, target string) (net.Conn, error) {
			return l.dial(ctx, target, nil)
		},
		DialTLSContext:         l.dialTLS,
		DisableCompression:     true,
		MaxIdleConnsPerHost:    widths[l.kind],
		IdleConnTimeout:        idleMax,
		MaxResponseHeaderBytes: 64 << 10,
	}
	if l.kind != waits {
		pool.MaxConnsPerHost = widths[l.kind]
	}
	return pool
}

func (l *lane) roundTripper() http.RoundTripper {
	if custom := l.t.config.RoundTripper; custom != nil {
		return custom
	}
	return l.pool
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
		_, _ = l.checkReadiness(ctx)
	})
}

func (l *lane) dialTLS(ctx context.Context, _, target string) (net.Conn, error) {
	config := cmp.Or(l.t.config.TLS.Clone(), &tls.Config{})
	config.ServerName, config.NextProtos = cmp.Or(config.ServerName, l.node.endpoint.host), nil
	if l.t.config.RootCAs == nil {
		return l.dial(ctx, target, config)
	}
	config.RootCAs = l.t.config.RootCAs.Get()
	conn, err := l.dial(ctx, target, config)
	if errors.As(err, new(*tls.CertificateVerificationError)) {
		if roots := l.t.config.RootCAs.Reload(); roots != config.RootCAs {
			config = config.Clone()
			config.RootCAs = roots
			return l.dial(ctx, target, config)
		}
	}
	return conn, err
}

// dial connects to the node at the port of target, with TLS unless config is nil.
func (l *lane) dial(ctx context.Context, target string, config *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialMax)
	defer cancel()
	if abort, ok := ctx.Value(abortKey{}).(context.Context); ok {
		defer context.AfterFunc(abort, func() {
			select {
			case l.spareDials <- struct{}{}:
				<-ctx.Done()
				<-l.spareDials
			default:
				cancel()
			}
		})()
	}
	if _, port, err := net.SplitHostPort(target); err == nil && l.node.address.IsValid() {
		target = net.JoinHostPort(l.node.address.Unmap().String(), port)
	}
	if config == nil {
		return new(net.Dialer).DialContext(ctx, "tcp", target)
	}
	return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", target)
}
