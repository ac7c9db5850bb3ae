package tests

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/evermindtest"
)

func TestTLS(t *testing.T) {
	secure := evermindtest.Start(t, "--tls")
	must(secure.Client(t).Acquire(ctx, "from the field"))

	withoutCA := func(config *evermind.Config) {
		config.APIKey, config.Endpoints = secure.Config.APIKey, secure.Config.Endpoints
	}
	t.Setenv("EVERMIND_CA_FILE", secure.Config.CAFile)
	must(connect(t, withoutCA).Acquire(ctx, "from the variable"))

	insecure := strings.Replace(secure.Config.Endpoints[0], "https:", "http:", 1)
	if err := errorOf(connect(t, at(insecure)).Get(ctx, "k")); !strings.Contains(fmt.Sprint(err), "use https://") {
		t.Errorf("got %v", err)
	}

	// An untrusted certificate is not retried for 30 s.
	t.Setenv("EVERMIND_CA_FILE", "")
	soon, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	var untrusted *tls.CertificateVerificationError
	if err := errorOf(connect(t, withoutCA).Acquire(soon, "k")); !errors.As(err, &untrusted) {
		t.Fatalf("got %v", err)
	}

	// Nor is a node without TLS.
	plain := strings.Replace(server.Config.Endpoints[0], "http:", "https:", 1)
	if err := errorOf(connect(t, at(plain)).Acquire(soon, "k")); !errors.As(err, &tls.RecordHeaderError{}) {
		t.Fatalf("got %v", err)
	}
}

func TestGoroutinesExcludeEachOtherWhileANodeIsKilled(t *testing.T) {
	const workers, rounds = 16, 8
	cluster := evermindtest.Start(t, "--nodes", "3")
	// Most clients start at the node that is killed.
	config := cluster.Config
	config.Timeout = testTimeout
	config.Endpoints = append(config.Endpoints, config.Endpoints[0], config.Endpoints[0], config.Endpoints[0])
	var holders, count, token atomic.Int64
	increment := func(_ context.Context, lock *evermind.Lock) error {
		defer holders.Add(-1)
		if holders.Add(1) != 1 || token.Swap(lock.Token()) >= lock.Token() {
			return errors.New("two holders, or a lower token")
		}
		if count.Add(1) == workers {
			return must(os.FindProcess(cluster.PIDs[0])).Kill()
		}
		return nil
	}
	var results []<-chan error
	for range workers / 4 {
		client := connect(t, func(c *evermind.Config) { *c = config })
		for range 4 {
			results = append(results, background(func() (err error) {
				for i := 0; i < rounds && err == nil; i++ {
					err = client.Do(ctx, "counter", increment, evermind.WithLease(time.Minute), evermind.WithWait(evermind.Forever))
				}
				return err
			}))
		}
	}
	for _, result := range results {
		expect(t, <-result, nil)
	}
}

func TestProxyVariablesAreIgnored(t *testing.T) {
	t.Setenv("HTTP_PROXY", "http://127.0.0.1:1")
	// net/http exempts loopback addresses from proxies, but not this alias.
	endpoint := strings.Replace(server.Config.Endpoints[0], "127.0.0.1", "0.0.0.0", 1)
	must(connect(t, at(endpoint)).Acquire(ctx, "k"))
}

type writerFunc func(string)

func (f writerFunc) Write(line []byte) (int, error) {
	f(string(line))
	return len(line), nil
}

func TestReasonForARetryIsLogged(t *testing.T) {
	untilLogged, cancel := context.WithCancel(ctx)
	defer cancel()
	client := connect(t, at("http://127.0.0.1:1"), func(config *evermind.Config) {
		config.Logger = slog.New(slog.NewTextHandler(writerFunc(func(line string) {
			if strings.Contains(line, "connection refused") {
				cancel()
			}
		}), nil))
	})
	expect(t, errorOf(client.Get(untilLogged, "k")), context.Canceled)
}

func BenchmarkCycle(b *testing.B) {
	client := connect(b, func(config *evermind.Config) { config.Prefix = "" })
	var next atomic.Int64
	var workers sync.WaitGroup
	b.ReportAllocs()
	for worker := range 64 {
		workers.Go(func() {
			for key := fmt.Sprint("benchmark-", worker); next.Add(1) <= int64(b.N); {
				if err := must(client.Lock(ctx, key)).Unlock(ctx); err != nil {
					b.Error(err)
				}
			}
		})
	}
	workers.Wait()
}

func TestUnknownAuthorityIsNamedOnceWithAHint(t *testing.T) {
	var endpoints []string
	for range 3 {
		node := httptest.NewTLSServer(http.NotFoundHandler())
		defer node.Close()
		endpoints = append(endpoints, node.URL)
	}
	message := fmt.Sprint(errorOf(connect(t, at(endpoints...)).Acquire(ctx, "k")))
	if strings.Count(message, "x509: ") != 1 || !strings.HasSuffix(message, "EVERMIND_CA_FILE") {
		t.Errorf("got %s", message)
	}
}

func TestEachCauseFollowsItsEndpoint(t *testing.T) {
	untrusted := httptest.NewTLSServer(http.NotFoundHandler())
	defer untrusted.Close()
	withoutTLS := httptest.NewServer(http.NotFoundHandler())
	defer withoutTLS.Close()
	plain := strings.Replace(withoutTLS.URL, "http:", "https:", 1)
	message := fmt.Sprint(errorOf(connect(t, at(untrusted.URL, plain)).Get(ctx, "k")))
	if !strings.Contains(message, untrusted.URL+": tls: failed to verify") || !strings.Contains(message, plain+": tls: first record") {
		t.Errorf("got %s", message)
	}
}
