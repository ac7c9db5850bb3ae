package tests

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"evermind.sh/evermind"
)

func writePEM(t *testing.T, path, kind string, der []byte) {
	expect(t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600), nil)
}

func writeCertificate(t *testing.T, path string, serial int64, key crypto.Signer) {
	template := &x509.Certificate{SerialNumber: big.NewInt(serial), NotAfter: time.Now().Add(time.Hour)}
	writePEM(t, path, "CERTIFICATE", must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)))
}

// The gateway keeps its connections and resumes sessions, and either would preserve the old certificate.
func TestClientCertificateIsReplacedWithItsKey(t *testing.T) {
	t.Parallel()
	var serial atomic.Int64
	gateway := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		serial.Store(r.TLS.PeerCertificates[0].SerialNumber.Int64())
		http.Error(w, `{"code":"lock_not_found"}`, http.StatusNotFound)
	}))
	gateway.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	gateway.StartTLS()
	defer gateway.Close()

	certPath := filepath.Join(t.TempDir(), "tls.crt")
	keyPath := filepath.Join(t.TempDir(), "tls.key")
	ecKey := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	writeCertificate(t, certPath, 1, ecKey)
	writePEM(t, keyPath, "EC PRIVATE KEY", must(x509.MarshalECPrivateKey(ecKey)))
	client := connect(t, at(gateway.URL), func(config *evermind.Config) {
		config.CertFile = certPath
		config.KeyFile = keyPath
		config.TLS = &tls.Config{InsecureSkipVerify: true}
	})
	presented := func() int64 {
		expect(t, errorOf(client.Get(ctx, "k")), evermind.ErrNotFound)
		return serial.Load()
	}

	rsaKey := must(rsa.GenerateKey(rand.Reader, 1024))
	writeCertificate(t, certPath, 2, rsaKey)
	time.Sleep(time.Second) // The next request reads the files.
	if got := presented(); got != 1 {
		t.Errorf("the gateway got the certificate %d before its key was written", got)
	}
	writePEM(t, keyPath, "RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(rsaKey))
	eventually(t, "the second certificate is in use", func() bool { return presented() == 2 })

	writePEM(t, keyPath, "PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(ecKey)))
	writeCertificate(t, certPath, 3, ecKey)
	eventually(t, "the third certificate is in use", func() bool { return presented() == 3 })
}

func TestWrongCertificateVariablesAreExplained(t *testing.T) {
	for _, row := range []struct{ cert, key, want string }{
		{"tls.crt", "", "needs two files"},
		{"", "tls.key", "needs two files"},
		{"tls.crt", "tls.key", "EVERMIND_CERT_FILE: no such file"},
	} {
		t.Setenv("EVERMIND_CERT_FILE", row.cert)
		t.Setenv("EVERMIND_KEY_FILE", row.key)
		err := errorOf(evermind.New(server.Config))
		expect(t, err, evermind.ErrInvalid)
		if !strings.Contains(fmt.Sprint(err), row.want) {
			t.Errorf("got %v, want %q", err, row.want)
		}
	}
}
