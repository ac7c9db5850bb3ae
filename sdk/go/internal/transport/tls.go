package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"sync/atomic"

	"evermind.sh/evermind/internal/reload"
)

// keyExchange knows whether a server has chosen the hybrid key exchange with ML-KEM, as nodes do.
//
// By default, crypto/tls also generates a P-384 key for each handshake, in case the server lacks
// ML-KEM. That takes a quarter of the handshake's CPU time, which is scarce when a fleet reconnects.
type keyExchange struct{ isHybrid atomic.Bool }

// offer returns the settings for one handshake. With a list of groups, crypto/tls sends key shares only
// for the first. A server can still ask for another group, in a second round trip.
func (k *keyExchange) offer(settings *tls.Config) *tls.Config {
	if !k.isHybrid.Load() || len(settings.CurvePreferences) > 0 {
		return settings
	}
	settings = settings.Clone()
	settings.CurvePreferences = []tls.CurveID{
		tls.X25519MLKEM768, tls.SecP256r1MLKEM768, tls.SecP384r1MLKEM1024,
		tls.CurveP384, tls.CurveP521, tls.X25519, tls.CurveP256,
	}
	return settings
}

// record notes the outcome of a dial. A TLS alert restores the defaults, because the server may need
// the spare key. Other errors do not: a node that restarts causes them for a whole fleet.
func (k *keyExchange) record(conn net.Conn, err error) {
	if conn, ok := conn.(*tls.Conn); ok {
		k.isHybrid.Store(conn.ConnectionState().CurveID == tls.X25519MLKEM768)
	} else if failure, ok := errors.AsType[*net.OpError](err); ok && failure.Op == "remote error" {
		k.isHybrid.Store(false)
	}
}

// withCertificate returns the settings for one handshake with the current client certificate, if any.
func withCertificate(settings *tls.Config, files *reload.Value[*tls.Certificate]) *tls.Config {
	if files == nil {
		return settings
	}
	certificate := files.Get()
	settings = settings.Clone()
	settings.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate, nil }
	settings.ClientSessionCache = certificateSessions{settings.ClientSessionCache, string(certificate.Certificate[0])}
	return settings
}

// certificateSessions has the TLS sessions of one client certificate. A resumed session keeps the
// certificate of its first handshake.
type certificateSessions struct {
	cache tls.ClientSessionCache
	leaf  string
}

func (s certificateSessions) Get(key string) (*tls.ClientSessionState, bool) {
	return s.cache.Get(key + s.leaf)
}

func (s certificateSessions) Put(key string, session *tls.ClientSessionState) {
	s.cache.Put(key+s.leaf, session)
}

// refreshCertificate returns the client certificate or nil, and retires the idle connections that have
// presented an earlier one.
func (n *node) refreshCertificate(files *reload.Value[*tls.Certificate]) *tls.Certificate {
	if files == nil {
		return nil
	}
	current := files.Get()
	if previous := n.certificate.Swap(current); previous != nil && previous != current {
		n.needsNewConn.Store(true)
	}
	return current
}

// inTunnel returns the settings for handshakes that net/http makes itself. They cannot change, so
// callbacks use the current content of the files.
func inTunnel(settings *tls.Config, roots *reload.Value[*x509.CertPool], certificate *reload.Value[*tls.Certificate]) *tls.Config {
	tunnel := settings.Clone()
	if certificate != nil {
		tunnel.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate.Get(), nil }
		tunnel.ClientSessionCache = nil // The cache could not tell which certificate a session has.
	}
	if roots == nil || settings.InsecureSkipVerify {
		return tunnel
	}
	tunnel.InsecureSkipVerify = true
	tunnel.VerifyConnection = func(state tls.ConnectionState) (err error) {
		options := x509.VerifyOptions{DNSName: settings.ServerName, Roots: roots.Reload(), Intermediates: x509.NewCertPool()}
		for _, intermediate := range state.PeerCertificates[1:] {
			options.Intermediates.AddCert(intermediate)
		}
		if state.VerifiedChains, err = state.PeerCertificates[0].Verify(options); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		if settings.VerifyConnection != nil {
			return settings.VerifyConnection(state)
		}
		return nil
	}
	return tunnel
}
