package tests

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"evermind.sh/evermind"
)

// through connects a client through a proxy. handle calls forward to pass a request on.
func through(t *testing.T, handle func(w http.ResponseWriter, r *http.Request, forward http.Handler)) func(*evermind.Config) {
	forward := httputil.NewSingleHostReverseProxy(must(url.Parse(server.Config.Endpoints[0])))
	forward.Transport = &http.Transport{DisableKeepAlives: true}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handle(w, r, forward) }))
	t.Cleanup(proxy.Close)
	return at(proxy.URL)
}

// A proxy that reloads its routes can answer 404. The lock of a session has no lease to end it.
func TestSessionRepeatsAReleaseThatAProxyRefused(t *testing.T) {
	t.Parallel()
	var releases atomic.Int64
	client := connect(t, through(t, func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if r.URL.Path == "/lock/release" && releases.Add(1) <= 2 {
			http.NotFound(w, r)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	session := must(client.NewSession(ctx, time.Hour))
	_ = must(session.Lock(ctx, "k")).Unlock(ctx)
	awaitFree(t, client, "k")
}

func TestGrantIsReleasedIfAProxyRefusesTheRetry(t *testing.T) {
	var acquires atomic.Int64
	client := connect(t, through(t, func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		switch {
		case r.URL.Path != "/lock/acquire":
			forward.ServeHTTP(w, r)
		case acquires.Add(1) == 1:
			forward.ServeHTTP(httptest.NewRecorder(), r)
			w.WriteHeader(http.StatusBadGateway)
		default:
			http.NotFound(w, r)
		}
	}))
	session := must(client.NewSession(ctx, time.Hour))
	if _, err := session.Lock(ctx, "k"); err == nil {
		t.Fatal("the acquire has no response")
	}
	awaitFree(t, client, "k")
}
