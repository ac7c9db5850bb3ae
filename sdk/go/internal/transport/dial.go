package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"

	"evermind.sh/evermind/internal/reload"
)

const (
	// The dials to one node that continue without their request, and serve the next.
	spareDialsMax = 6
	// The server closes idle connections after 75 s.
	idleMax = 70 * time.Second
)

// exchangeKey is the context key of the request's exchange, whose cancellation net/http hides from a dial.
type exchangeKey struct{}

// nodeKey is the context key of a request's node. The URL does not tell the addresses of a name apart.
type nodeKey struct{}

// pools sends each request on the connections of its node.
type pools struct{}

func (pools) RoundTrip(request *http.Request) (*http.Response, error) {
	n, ok := request.Context().Value(nodeKey{}).(*node)
	if !ok {
		return nil, errors.New("the request has lost its context; hint: WrapTransport must pass the context on")
	}
	return n.pool.RoundTrip(request)
}

// newPool returns the connections of a node. It has no limit, so a renewal never waits for another
// request. The dialers turn HTTP/2 off: a hedged request needs its own connection.
func (n *node) newPool(config *Config, keys *keyExchange) *http.Transport {
	settings := cmp.Or(config.TLS.Clone(), &tls.Config{})
	settings.ServerName, settings.NextProtos = cmp.Or(settings.ServerName, n.endpoint.host), nil
	if settings.ClientSessionCache == nil {
		settings.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	}
	pool := &http.Transport{
		DialContext: func(ctx context.Context, _, target string) (net.Conn, error) {
			return n.dial(ctx, target, nil)
		},
		DialTLSContext: func(ctx context.Context, _, target string) (net.Conn, error) {
			if n.endpoint.proxy != nil {
				return n.dial(ctx, target, &tls.Config{})
			}
			conn, err := n.dialTLS(ctx, target, keys.offer(withCertificate(settings, config.Certificate)), config.RootCAs)
			keys.record(conn, err)
			return conn, err
		},
		DisableCompression:     true,
		MaxIdleConnsPerHost:    inFlightMax[priorityNormal] + inFlightMax[priorityRenewal] + inFlightMax[priorityRelease],
		IdleConnTimeout:        idleMax,
		MaxResponseHeaderBytes: 64 << 10,
	}
	if n.endpoint.proxy != nil {
		pool.Proxy, pool.TLSHandshakeTimeout = http.ProxyURL(n.endpoint.proxy), n.dialMax
		pool.TLSClientConfig = inTunnel(settings, config.RootCAs, config.Certificate)
		pool.OnProxyConnectResponse = func(_ context.Context, _ *url.URL, _ *http.Request, response *http.Response) error {
			if response.StatusCode != http.StatusOK {
				return tunnelRefused(response.StatusCode)
			}
			return nil
		}
	}
	return pool
}

// tunnelRefused is the status with which the outbound proxy has answered CONNECT.
type tunnelRefused int

func (status tunnelRefused) Error() string {
	return fmt.Sprintf("the proxy refused a tunnel with HTTP %d; hint: check HTTPS_PROXY and NO_PROXY", int(status))
}

func (n *node) dialTLS(ctx context.Context, target string, settings *tls.Config, roots *reload.Value[*x509.CertPool]) (net.Conn, error) {
	if roots == nil {
		return n.dial(ctx, target, settings)
	}
	settings = settings.Clone()
	settings.RootCAs = roots.Get()
	conn, err := n.dial(ctx, target, settings)
	if errors.As(err, new(*tls.CertificateVerificationError)) && roots.Reload() != settings.RootCAs {
		return n.dialTLS(ctx, target, settings, roots)
	}
	return conn, err
}

// dial connects to the node at the port of target, with TLS unless config is nil.
func (n *node) dial(ctx context.Context, target string, config *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, n.dialMax)
	defer cancel()
	// If the request is closed during the dial, the dial continues as a spare, so that the next
	// request finds a connection. See the field spareDials for the reason and the limit.
	if e, ok := ctx.Value(exchangeKey{}).(*exchange); ok {
		defer context.AfterFunc(e.ctx, func() {
			if e.queue.priority == priorityRenewal { // It has had its time, or another node has answered.
				cancel()
				return
			}
			select {
			case n.spareDials <- struct{}{}:
				<-ctx.Done()
				<-n.spareDials
			default:
				cancel()
			}
		})()
	}
	if _, port, err := net.SplitHostPort(target); err == nil && n.address.IsValid() {
		target = net.JoinHostPort(n.address.Unmap().String(), port)
	}
	if config == nil {
		return new(net.Dialer).DialContext(ctx, "tcp", target)
	}
	return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", target)
}
