package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"evermind.sh/evermind/internal/reload"
)

// gateway requires a client certificate, and reports the path and whether the session was resumed.
func gateway(t *testing.T) *httptest.Server {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close")
		state := map[bool]string{false: "new", true: "resumed"}[r.TLS.DidResume]
		io.WriteString(w, `{"`+r.URL.Path+`":"`+state+`"}`)
	}))
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	t.Cleanup(server.Close)
	return server
}

// useProxy sends all requests through a proxy with a password, which leads every tunnel to target.
func useProxy(t *testing.T, target net.Addr) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		node, err := net.Dial("tcp", target.String())
		if err != nil || r.Header.Get("Proxy-Authorization") != "Basic bWU6c2VjcmV0" {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		defer node.Close()
		client, _, _ := http.NewResponseController(w).Hijack()
		defer client.Close()
		io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
		go io.Copy(node, client)
		io.Copy(client, node)
	}))
	proxyFor = http.ProxyURL(&url.URL{Scheme: "http", User: url.UserPassword("me", "secret"), Host: proxy.Listener.Addr().String()})
	t.Cleanup(func() { proxyFor = http.ProxyFromEnvironment; proxy.Close() })
}

func clientOf(t *testing.T, server *httptest.Server, endpoint string, trusts bool) *Transport {
	roots := x509.NewCertPool()
	if trusts {
		roots.AddCert(server.Certificate())
	}
	transport, err := New(Config{
		Endpoints: []string{endpoint}, APIKey: reload.Constant("key"), Timeout: time.Minute,
		TLS: &tls.Config{Certificates: server.TLS.Certificates}, RootCAs: reload.Constant(roots),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(transport.Close)
	return transport
}

func expectResumption(t *testing.T, transport *Transport) {
	t.Helper()
	for _, state := range []string{"new", "resumed"} {
		reply := transport.Do(context.Background(), CallSpec{Path: "/v1/locks"})
		if want := `{"/base/v1/locks":"` + state + `"}`; string(reply.Body) != want {
			t.Errorf("got %s (%v), want %s", reply.Body, reply.Cause, want)
		}
	}
}

func TestSecondConnectionResumesTheSession(t *testing.T) {
	server := gateway(t)
	expectResumption(t, clientOf(t, server, server.URL+"/base/", true))
}

func TestSpareKeyShareIsSentUntilAServerChoosesMLKEM(t *testing.T) {
	groups := make(chan tls.CurveID, 1)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close")
		fmt.Fprintf(w, `{"retried":%t}`, r.TLS.HelloRetryRequest)
	}))
	server.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return &tls.Config{Certificates: server.TLS.Certificates, CurvePreferences: []tls.CurveID{<-groups}}, nil
	}}
	server.StartTLS()
	t.Cleanup(server.Close)
	transport := clientOf(t, server, server.URL, true)
	for i, step := range []struct {
		group   tls.CurveID
		retried bool
	}{
		{tls.CurveP384, false},
		{tls.X25519MLKEM768, false},
		{tls.X25519MLKEM768, false},
		{tls.CurveP384, true},
		{tls.CurveP384, false},
		{tls.X25519MLKEM768, false},
		{tls.SecP256r1MLKEM768, true},
		{tls.X25519MLKEM768, false},
		{tls.SecP384r1MLKEM1024, true},
	} {
		groups <- step.group
		reply := transport.Do(context.Background(), CallSpec{Path: "/v1/locks"})
		if want := fmt.Sprintf(`{"retried":%t}`, step.retried); string(reply.Body) != want {
			t.Fatalf("handshake %d: got %s (%v), want %s", i+1, reply.Body, reply.Cause, want)
		}
	}
}

func TestRefusedHandshakeRestoresTheSpareKeyShare(t *testing.T) {
	var handshakes atomic.Int64
	var retried atomic.Bool
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		retried.Store(r.TLS.HelloRetryRequest)
		w.Header().Set("Connection", "close")
		io.WriteString(w, "{}")
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		switch handshakes.Add(1) {
		case 1:
			return nil, nil
		case 2:
			return nil, errors.ErrUnsupported
		}
		return &tls.Config{Certificates: server.TLS.Certificates, CurvePreferences: []tls.CurveID{tls.CurveP384}}, nil
	}}
	server.StartTLS()
	t.Cleanup(server.Close)
	transport := clientOf(t, server, server.URL, true)
	for range 2 {
		mustRenew(t, transport, Pace{Interval: time.Second, HandshakeTimeout: time.Minute})
	}
	if retried.Load() {
		t.Error("the server had to ask for the P-384 key share")
	}
}

func TestTunnelVerifiesTheNode(t *testing.T) {
	server := gateway(t)
	useProxy(t, server.Listener.Addr())
	expectResumption(t, clientOf(t, server, "https://example.com/base", true))
	for endpoint, trusts := range map[string]bool{"https://example.com": false, "https://other.test": true} {
		reply := clientOf(t, server, endpoint, trusts).Do(context.Background(), CallSpec{Path: "/v1/locks"})
		if !reply.untrusted() || strings.Contains(reply.Message+reply.Cause.Error(), "secret") {
			t.Errorf("%s: got %q and %v, want a certificate error", endpoint, reply.Message, reply.Cause)
		}
	}
}

func TestRefusedTunnelFailsAtOnce(t *testing.T) {
	server := gateway(t)
	useProxy(t, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}) // The proxy answers 407 if it cannot connect.
	reply := clientOf(t, server, "https://example.com", true).Do(context.Background(), CallSpec{Path: "/v1/locks"})
	if !reply.looksPermanent() || !reply.Unsent || !strings.Contains(reply.Cause.Error(), "HTTP 407") {
		t.Errorf("got %q and %v", reply.Message, reply.Cause)
	}
}

func TestDeadProxyHasItsOwnHint(t *testing.T) {
	proxyFor = http.ProxyURL(&url.URL{Scheme: "http", Host: "127.0.0.1:1"})
	t.Cleanup(func() { proxyFor = http.ProxyFromEnvironment })
	spec := CallSpec{Path: "/v1/locks", Timeout: time.Second}
	reply := clientOf(t, gateway(t), "https://example.com", true).Do(context.Background(), spec)
	if !strings.HasSuffix(fmt.Sprint(reply.Cause), "hint: check HTTPS_PROXY, HTTP_PROXY and NO_PROXY") {
		t.Errorf("got %q and %v", reply.Message, reply.Cause)
	}
}

func TestRefusedClientCertificateFailsAtOnce(t *testing.T) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		for _, hasCertificate := range []bool{false, true} {
			server := httptest.NewUnstartedServer(nil)
			server.TLS = &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool(), MaxVersion: version}
			server.Config.ErrorLog = log.New(io.Discard, "", 0)
			server.StartTLS()
			defer server.Close()
			settings := &tls.Config{InsecureSkipVerify: true}
			if hasCertificate {
				settings.Certificates = server.TLS.Certificates
			}
			transport, _ := New(Config{Endpoints: []string{server.URL}, APIKey: reload.Constant(""), Timeout: time.Minute, TLS: settings})
			defer transport.Close()
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			reply := transport.Do(ctx, CallSpec{Path: Acquire, Body: []byte("{}"), Window: time.Hour})
			if reply.Code != Unreachable || !strings.Contains(reply.Cause.Error(), "client certificate") {
				t.Fatalf("%s: got %q and %v", tls.VersionName(version), reply.Message, reply.Cause)
			}
		}
	}
}

// net/http reads the environment once, so each value needs a process.
func TestProxyFromTheEnvironment(t *testing.T) {
	if os.Getenv("EVERMIND_TEST_CHILD") != "" {
		for _, host := range []string{"LOCALHOST:1", "example.com"} {
			proxy, err := outboundProxy(&url.URL{Scheme: "https", Host: host})
			fmt.Printf("%v %v; ", proxy, err)
		}
		return
	}
	const refused = "<nil> HTTP_PROXY or HTTPS_PROXY is not a valid URL"
	for proxy, want := range map[string]string{
		"http://me:se%2Fcret@proxy:1": "http://me:se%2Fcret@proxy:1 <nil>",
		"http://me:se/cret@proxy:1":   refused,
		"http://me:12/cret@proxy:1":   refused,
		"http://me:12#cret@proxy:1":   refused,
		"me:se/cret@proxy:1":          refused,
	} {
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "EVERMIND_TEST_CHILD=1", "HTTPS_PROXY="+proxy, "NO_PROXY=other.test")
		output, _ := child.Output()
		if got := string(output); !strings.HasPrefix(got, "<nil> <nil>; "+want) || want == refused && strings.Contains(got, "cret") {
			t.Errorf("%s: got %s", proxy, got)
		}
	}
}
