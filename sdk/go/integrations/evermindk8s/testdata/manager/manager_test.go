// These tests run real managers. They are in testdata, so that the module does not require
// controller-runtime: `tasks.sh hosts` adds the oldest and the newest supported version.
package manager_test

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/evermindtest"
	"evermind.sh/evermind/integrations/evermindk8s"
	"github.com/go-logr/logr"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/manager"
)

func init() { log.SetLogger(logr.New(log.NullLogSink{})) }

// An operator is a manager with one runnable, which works until its term ends.
type operator struct {
	stop   context.CancelFunc
	token  chan int64
	cause  chan error // why the work ended
	result chan error // from Manager.Start
}

func start(t *testing.T, server *evermindtest.Server, pod string) *operator {
	lock, err := evermindk8s.NewLock(server.Client(t), "operator", pod)
	must(t, err)
	// The lease outlasts the test, so a handover proves a release.
	lease, renewDeadline, retryPeriod := 5*time.Minute, 4*time.Second, 200*time.Millisecond
	options := manager.Options{
		LeaderElection:                      true,
		LeaderElectionResourceLockInterface: lock,
		LeaderElectionReleaseOnCancel:       true,
		LeaseDuration:                       &lease,
		RenewDeadline:                       &renewDeadline,
		RetryPeriod:                         &retryPeriod,
	}
	// Turns the metrics server off. The field was renamed in version 0.16.
	must(t, json.Unmarshal([]byte(`{"MetricsBindAddress": "0", "Metrics": {"BindAddress": "0"}}`), &options))
	mgr, err := manager.New(&rest.Config{Host: "http://127.0.0.1:1"}, options)
	must(t, err)

	ctx, stop := context.WithCancel(context.Background())
	t.Cleanup(stop)
	o := &operator{stop: stop, token: make(chan int64, 1), cause: make(chan error, 1), result: make(chan error, 1)}
	must(t, mgr.Add(manager.RunnableFunc(func(ctx context.Context) error {
		ctx, token := lock.Term(ctx)
		o.token <- token
		<-ctx.Done()
		o.cause <- context.Cause(ctx)
		return nil
	})))
	go func() { o.result <- mgr.Start(ctx) }()
	return o
}

func TestShutdownHandsOver(t *testing.T) {
	server := evermindtest.Start(t)
	a := start(t, server, "a")
	first := receive(t, a.token)
	b := start(t, server, "b")
	a.stop()
	if second := receive(t, b.token); first == 0 || second <= first {
		t.Errorf("token %d follows token %d", second, first)
	}
	if len(a.cause) == 0 {
		t.Error("b leads while a is at work")
	}
	must(t, receive(t, a.result))
	b.stop()
	must(t, receive(t, b.result))
}

func TestLossStopsTheWorkAndTheManager(t *testing.T) {
	server := evermindtest.Start(t)
	a := start(t, server, "a")
	receive(t, a.token)
	server.ForceRelease(t, "operator")
	if cause := receive(t, a.cause); !errors.Is(cause, evermind.ErrLockLost) {
		t.Errorf("the cause is %v", cause)
	}
	if receive(t, a.result) == nil {
		t.Error("the manager reported no error")
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func receive[T any](t *testing.T, from <-chan T) T {
	t.Helper()
	select {
	case value := <-from:
		return value
	case <-time.After(45 * time.Second):
		t.Fatal("timed out")
		panic("unreachable")
	}
}
