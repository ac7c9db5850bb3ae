package evermind

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"

	"evermind.sh/evermind/internal/reload"
)

// rootCAs returns nil if no CA file applies.
func (c Config) rootCAs() (*reload.Value[*x509.CertPool], error) {
	path := cmp.Or(c.CAFile, variable("EVERMIND_CA_FILE"))
	if path == "" || c.TLS != nil && c.TLS.RootCAs != nil {
		return nil, nil
	}
	return load(parseCAs, reload.File{Setting: "CAFile or EVERMIND_CA_FILE", Path: path})
}

// certificate returns nil if no files of a client certificate apply.
func (c Config) certificate() (*reload.Value[*tls.Certificate], error) {
	certPath := cmp.Or(c.CertFile, variable("EVERMIND_CERT_FILE"))
	keyPath := cmp.Or(c.KeyFile, variable("EVERMIND_KEY_FILE"))
	hasOwn := c.TLS != nil && (len(c.TLS.Certificates) > 0 || c.TLS.GetClientCertificate != nil)
	if hasOwn || certPath == "" && keyPath == "" {
		return nil, nil
	}
	if certPath == "" || keyPath == "" {
		return nil, invalid("a client certificate needs two files; set both CertFile and KeyFile, or EVERMIND_CERT_FILE and EVERMIND_KEY_FILE")
	}
	return load(parseKeyPair,
		reload.File{Setting: "CertFile or EVERMIND_CERT_FILE", Path: certPath},
		reload.File{Setting: "KeyFile or EVERMIND_KEY_FILE", Path: keyPath})
}

func parseCAs(contents [][]byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if !isCompletePEM(contents[0]) || !pool.AppendCertsFromPEM(contents[0]) {
		return nil, errors.New("it must contain complete PEM certificates")
	}
	return pool, nil
}

func parseKeyPair(contents [][]byte) (*tls.Certificate, error) {
	if !isCompletePEM(contents[0]) {
		return nil, errors.New("its chain must consist of complete PEM certificates")
	}
	pair, err := tls.X509KeyPair(contents[0], contents[1])
	return &pair, err
}

// isCompletePEM returns false for a half-written bundle, which may lack the CA that is in use.
func isCompletePEM(content []byte) bool {
	return bytes.Count(content, []byte("-----BEGIN CERTIFICATE-----")) ==
		bytes.Count(content, []byte("-----END CERTIFICATE-----"))
}
