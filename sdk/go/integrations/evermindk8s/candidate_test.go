package evermindk8s_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/evermindtest"
	"evermind.sh/evermind/integrations/evermindk8s"
	"github.com/go-logr/logr"
	"go.uber.org/goleak"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/klog/v2"
)

// testTimeout bounds every wait. It is shorter than the long lease, so no test passes by its
// expiry.
const testTimeout = 45 * time.Second

var (
	server *evermindtest.Server

	long  = timing{lease: 5 * time.Minute, renewDeadline: time.Minute}
	short = timing{lease: 6 * time.Second, renewDeadline: 4 * time.Second}
)

type timing struct{ lease, renewDeadline time.Duration }

func TestMain(m *testing.M) {
	var err error
	if server, err = evermindtest.Launch(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	for _, variable := range server.Env() {
		name, value, _ := strings.Cut(variable, "=")
		os.Setenv(name, value)
	}
	code := m.Run()
	server.Close()
	if err := goleak.Find(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// An election fails its test if a term begins before the previous one has ended, or with a token
// that is not higher.
type election struct {
	*testing.T
	key string

	mu   sync.Mutex
	last *term
}

type term struct {
	leader *candidate
	token  int64
	ctx    context.Context // from Lock.Term
	work   context.Context // from the elector
}

func newElection(t *testing.T) *election {
	t.Parallel()
	return &election{T: t, key: fmt.Sprint(t.Name(), time.Now().UnixNano())}
}

// A candidate is a real LeaderElector, behind a proxy of its own.
type candidate struct {
	*leaderelection.LeaderElector
	election *election
	terms    chan *term
	cancel   context.CancelFunc
	stopped  chan struct{}

	// fault, if set, handles each request instead of the proxy.
	fault                              atomic.Pointer[fault]
	reads, acquires, extends, releases atomic.Int64
}

type fault func(w http.ResponseWriter, r *http.Request, forward http.Handler)

func (c *candidate) inject(f fault) { c.fault.Store(&f) }

func dropRequests(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
	// The server notices a closed connection only after the body was read.
	_, _ = io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

func dropResponses(w http.ResponseWriter, r *http.Request, forward http.Handler) {
	forward.ServeHTTP(httptest.NewRecorder(), r)
	dropRequests(w, r, forward)
}

func (e *election) candidate(identity string, timing timing, releaseOnCancel bool, options ...func(*leaderelection.LeaderElectionConfig)) *candidate {
	c := &candidate{election: e, terms: make(chan *term, 8)}
	lock, err := evermindk8s.NewLock(c.connect(), e.key, identity)
	e.must(err)
	config := leaderelection.LeaderElectionConfig{
		Lock:            lock,
		LeaseDuration:   timing.lease,
		RenewDeadline:   timing.renewDeadline,
		RetryPeriod:     200 * time.Millisecond,
		ReleaseOnCancel: releaseOnCancel,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(work context.Context) {
				ctx, token := lock.Term(context.Background())
				c.terms <- e.begin(&term{leader: c, token: token, ctx: ctx, work: work})
			},
			OnStoppedLeading: func() {},
		},
	}
	for _, option := range options {
		option(&config)
	}
	c.LeaderElector, err = leaderelection.NewLeaderElector(config)
	e.must(err)
	return c
}

func (c *candidate) connect() *evermind.Client {
	target, err := url.Parse(server.Config.Endpoints[0])
	c.election.must(err)
	transport := &http.Transport{}
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.Transport = transport
	forward.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	counts := map[string]*atomic.Int64{"/v1/locks": &c.reads, "/lock/acquire": &c.acquires, "/lock/extend": &c.extends, "/lock/release": &c.releases}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if count := counts[r.URL.Path]; count != nil {
			count.Add(1)
		}
		if f := c.fault.Load(); f != nil {
			(*f)(w, r, forward)
		} else {
			forward.ServeHTTP(w, r)
		}
	}))
	config := server.Config
	config.Endpoints = []string{proxy.URL}
	config.Timeout = testTimeout // One test delays each response beyond the default.
	client, err := evermind.New(config)
	c.election.must(err)
	c.election.Cleanup(func() {
		client.Close()
		proxy.Close()
		transport.CloseIdleConnections()
	})
	return client
}

func (c *candidate) run() *candidate {
	ctx, cancel := context.WithCancel(klog.NewContext(context.Background(), logr.Discard()))
	stopped := make(chan struct{})
	c.cancel, c.stopped = cancel, stopped
	go func() {
		defer close(stopped)
		c.Run(ctx)
	}()
	c.election.Cleanup(func() {
		cancel()
		<-stopped
	})
	return c
}

func (c *candidate) awaitTerm() *term {
	c.election.Helper()
	return receive(c.election.T, "a term", c.terms)
}

func (c *candidate) awaitStop() {
	c.election.Helper()
	receive(c.election.T, "the elector to stop", c.stopped)
}

func (c *candidate) awaitLeader(identity string) {
	c.election.Helper()
	c.election.await("the leader "+identity, func() bool { return c.GetLeader() == identity })
}

func (e *election) begin(next *term) *term {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.last != nil && e.last.work.Err() == nil {
		e.Errorf("two leaders: token %d began while token %d was at work", next.token, e.last.token)
	}
	if next.token == 0 || e.last != nil && next.token <= e.last.token {
		e.Errorf("token %d is not higher than the previous token", next.token)
	}
	e.last = next
	return next
}

func (e *election) must(err error) {
	e.Helper()
	if err != nil {
		e.Fatal(err)
	}
}

func (e *election) await(what string, condition func() bool) {
	e.Helper()
	for deadline := time.Now().Add(testTimeout); !condition(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			e.Fatalf("timed out waiting for %s", what)
		}
	}
}

func receive[T any](t *testing.T, what string, from <-chan T) T {
	t.Helper()
	select {
	case value := <-from:
		return value
	case <-time.After(testTimeout):
		t.Fatalf("timed out waiting for %s", what)
		panic("unreachable")
	}
}
