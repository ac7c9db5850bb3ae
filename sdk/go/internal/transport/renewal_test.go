package transport

import (
	"context"
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evermind.sh/evermind/internal/reload"
)

// startingAt returns a transport that tries the first endpoint first.
func startingAt(t *testing.T, endpoints ...string) *Transport {
	transport, err := New(Config{Endpoints: endpoints, APIKey: reload.Constant(""), Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(transport.Close)
	for _, n := range transport.nodes {
		if n.endpoint.url == endpoints[0] {
			transport.current = n
		}
	}
	return transport
}

func serve(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func mustRenew(t *testing.T, transport *Transport, pace Pace) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	spec := RenewalSpec{Path: Extend, Body: []byte("{}"), Ends: func(reply *Reply) bool { return reply.Code == "" }}
	if renewal := transport.Renew(ctx, spec, pace); renewal.Wait().Code != "" {
		t.Fatal(renewal.Describe())
	}
}

func TestHandshakeInProgressBlocksOnlyItsEndpoint(t *testing.T) {
	frozen, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Close()
	var requests atomic.Int64
	recovering := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) <= 3 {
			w.WriteHeader(http.StatusBadGateway)
		}
		io.WriteString(w, "{}")
	})
	transport := startingAt(t, "https://"+frozen.Addr().String(), recovering)
	queue := transport.current.queues[priorityRenewal]
	began := time.Now()
	mustRenew(t, transport, Pace{Interval: 100 * time.Millisecond})
	transport.mu.Lock()
	defer transport.mu.Unlock()
	if took := time.Since(began); queue.exchanges > 1+int(took/handshakeHedgeDelay) {
		t.Errorf("%d handshakes began in %v", queue.exchanges, took)
	}
}

func TestSlowHandshakeIsAwaitedUntilItsTimeout(t *testing.T) {
	frozen, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Close()
	healthy := serve(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") })
	transport := startingAt(t, "https://"+frozen.Addr().String(), healthy)
	pace := Pace{Interval: 100 * time.Millisecond, HandshakeTimeout: time.Second}
	began := time.Now()
	mustRenew(t, transport, pace)
	if took := time.Since(began); took < pace.HandshakeTimeout || took >= requestMax {
		t.Errorf("the renewal took %v", took)
	}
	// The handshake is no longer needed, so the client closes its connection.
	conn, err := frozen.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(began.Add(9 * time.Second))
	if _, err := io.Copy(io.Discard, conn); err != nil {
		t.Error(err)
	}
}

func TestHandshakeDoesNotShortenTheWaitForAResponse(t *testing.T) {
	const handshake, interval = 500 * time.Millisecond, time.Second
	var requests atomic.Int64
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if io.Copy(io.Discard, r.Body); requests.Add(1) == 1 {
			<-r.Context().Done()
		}
		io.WriteString(w, "{}")
	}))
	delay := sync.OnceFunc(func() { time.Sleep(handshake) })
	server.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { delay(); return nil, nil }}
	server.StartTLS()
	t.Cleanup(server.Close)
	began := time.Now()
	mustRenew(t, clientOf(t, server, server.URL, true), Pace{Interval: interval, HandshakeTimeout: time.Minute})
	if took := time.Since(began); took < handshake+shorten(interval, 1) {
		t.Errorf("the second attempt was answered after %v", took)
	}
}

func TestRenewalPassesDeadIdleConnections(t *testing.T) {
	const idle = 8
	var arrived sync.WaitGroup
	var dead sync.Map
	var swallowed atomic.Int64
	arrived.Add(idle)
	transport := startingAt(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		if r.Method == http.MethodGet {
			dead.Store(r.RemoteAddr, true)
			arrived.Done()
			arrived.Wait()
		} else if _, isDead := dead.Load(r.RemoteAddr); isDead {
			swallowed.Add(1)
			<-r.Context().Done()
		}
		io.WriteString(w, "{}")
	}))
	reads := make(chan Reply)
	for range idle {
		go func() { reads <- transport.Do(context.Background(), CallSpec{Path: "/v1/locks", Once: true}) }()
	}
	for range idle {
		<-reads
	}
	mustRenew(t, transport, Pace{Interval: 500 * time.Millisecond})
	if count := swallowed.Load(); count > 1 {
		t.Errorf("%d attempts used a dead connection", count)
	}
}

func TestRenewalsStayAtTheEndpointThatAnswered(t *testing.T) {
	var refusals atomic.Int64
	refusing := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		refusals.Add(1)
		http.Error(w, `{"code":"forbidden"}`, http.StatusForbidden)
	})
	healthy := serve(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") })
	transport := startingAt(t, refusing, healthy)
	for range 3 {
		mustRenew(t, transport, Pace{Interval: time.Minute})
	}
	if count := refusals.Load(); count != 1 {
		t.Errorf("the refusing endpoint got %d attempts", count)
	}
}

// The handshake alone outlasts the time in the request queue, and every later connection is dead.
func TestLateHandshakeRenewsAndIsReused(t *testing.T) {
	var handshakes atomic.Int64
	began, retried, ended := make(chan struct{}), make(chan struct{}), make(chan struct{})
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "{}")
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		switch handshakes.Add(1) {
		case 1:
			close(began)
			select {
			case <-retried:
			case <-ended:
			}
			return nil, nil
		case 2:
			close(retried)
		}
		<-ended
		return nil, io.EOF
	}}
	server.StartTLS()
	defer server.Close()
	defer close(ended)
	transport := clientOf(t, server, server.URL, true)
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	spec := RenewalSpec{Path: Extend, Body: []byte("{}"), Ends: func(reply *Reply) bool { return reply.Code == "" }}
	pace := Pace{Interval: 2 * time.Second, HandshakeTimeout: time.Hour}
	renewal := transport.Renew(ctx, spec, pace)
	<-began
	transport.mu.Lock()
	first := renewal.call.open[0].exchange
	first.closesAt -= requestMax
	transport.mu.Unlock()
	if first.overdue(); renewal.Wait().Code != "" {
		t.Fatal(renewal.Describe())
	}
	transport.tasks.Wait(time.Minute) // The second attempt may have taken over the connection.
	mustRenew(t, transport, pace)
	if count := handshakes.Load(); count != 2 {
		t.Errorf("%d handshakes began", count)
	}
}

func TestNodeKeepsItsOldestLateRenewalsOutsideTheQueue(t *testing.T) {
	transport := threeNodes(t, make(unresponsive))
	queue := transport.current.queues[priorityRenewal]
	overdue := func() *exchange {
		transport.mu.Lock()
		c := transport.newCall(context.Background(), CallSpec{Path: Extend, Once: true})
		e := queue.newExchange([]*attempt{c.next(nil)}, false)
		t.Cleanup(e.cancel)
		e.closesAt -= requestMax
		transport.mu.Unlock()
		e.overdue()
		return e
	}
	var kept *exchange
	for range keptMax {
		if kept = overdue(); kept.ctx.Err() != nil || queue.exchanges != 0 {
			t.Fatal("a late request must stay open, and leave its queue")
		}
	}
	if overdue().ctx.Err() == nil {
		t.Fatal("too many late requests stay open")
	}
	kept.closesAt -= keptAgeMax
	if kept.overdue(); kept.ctx.Err() == nil {
		t.Fatal("the request stays open for ever")
	}
}
