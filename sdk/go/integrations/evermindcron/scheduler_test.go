package evermindcron_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/evermindtest"
	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"
	"github.com/jonboulle/clockwork"
	"go.uber.org/goleak"
)

// testTimeout bounds every wait.
const testTimeout = 45 * time.Second

var server *evermindtest.Server

func TestMain(m *testing.M) {
	if os.Getenv("PANIC_NODE") != "" { // The child of TestPanicIsAFailure would not stop its cluster.
		os.Exit(m.Run())
	}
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

// A scheduler is a real gocron scheduler with hourly jobs. The test moves its clock, so it decides
// which scheduler reaches a tick first. Leases run in real time.
type scheduler struct {
	t        *testing.T
	cron     gocron.Scheduler
	clock    fakeClock
	jobs     int
	outcomes chan bool // for each job and tick: true after a run and its unlock, false after a skip
}

// fakeClock fits clockwork.FakeClock, which is an interface in version 0.4 and a struct in 0.5.
type fakeClock interface {
	clockwork.Clock
	Advance(time.Duration)
	BlockUntilContext(context.Context, int) error
}

// start starts a scheduler with one of locker and elector. Each job runs task.
func start(t *testing.T, locker gocron.Locker, elector gocron.Elector, task func(), jobs ...string) *scheduler {
	s := &scheduler{t: t, clock: any(clockwork.NewFakeClock()).(fakeClock), jobs: len(jobs), outcomes: make(chan bool, 64)}
	option := gocron.WithDistributedElector(elector)
	if locker != nil {
		option = gocron.WithDistributedLocker(reportingLocker{locker, s})
	}
	cron, err := gocron.NewScheduler(option, gocron.WithClock(s.clock), gocron.WithMonitor(monitor{s, locker == nil}))
	must(t, err)
	for _, job := range jobs {
		_, err := cron.NewJob(gocron.DurationJob(time.Hour), gocron.NewTask(task), gocron.WithName(job))
		must(t, err)
	}
	cron.Start()
	s.cron = &onceScheduler{cron, sync.OnceValue(cron.Shutdown)}
	t.Cleanup(func() { must(t, s.cron.Shutdown()) })
	return s
}

// onceScheduler lets both a test and its clean-up shut a scheduler down.
type onceScheduler struct {
	gocron.Scheduler
	shutdown func() error
}

func (s *onceScheduler) Shutdown() error { return s.shutdown() }

type monitor struct {
	*scheduler
	reportsRuns bool
}

func (monitor) RecordJobTiming(time.Time, time.Time, uuid.UUID, string, []string) {}

func (m monitor) IncrementJob(_ uuid.UUID, _ string, _ []string, status gocron.JobStatus) {
	if status == gocron.Skip || m.reportsRuns {
		m.outcomes <- status != gocron.Skip
	}
}

// reportingLocker reports a run after its unlock, for which gocron has no listener.
type reportingLocker struct {
	gocron.Locker
	*scheduler
}

type unlockFunc func(context.Context) error

func (f unlockFunc) Unlock(ctx context.Context) error { return f(ctx) }

func (l reportingLocker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	lock, err := l.Locker.Lock(ctx, job)
	if err != nil {
		return nil, err
	}
	return unlockFunc(func(ctx context.Context) error {
		defer func() { l.outcomes <- true }()
		return lock.Unlock(ctx)
	}), nil
}

// advance moves the clock to the next tick.
func (s *scheduler) advance() {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	must(s.t, s.clock.BlockUntilContext(ctx, s.jobs))
	// If the clock stands exactly at a tick, gocron 2.23 can schedule that tick again and again.
	s.clock.Advance(time.Hour + time.Millisecond)
}

// runs waits for the outcome of each job, and counts the jobs that ran.
func (s *scheduler) runs() (count int) {
	for range s.jobs {
		if receive(s.t, s.outcomes) {
			count++
		}
	}
	return count
}

// tick lets the schedulers reach the next tick together, and counts the jobs that ran.
func tick(schedulers ...*scheduler) (count int) {
	for _, s := range schedulers {
		s.advance()
	}
	for _, s := range schedulers {
		count += s.runs()
	}
	return count
}

// tickUntilRun stands in for the ticks during which a lock is still held.
func (s *scheduler) tickUntilRun() {
	s.t.Helper()
	for deadline := time.Now().Add(testTimeout); tick(s) == 0; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			s.t.Fatal("the job never ran")
		}
	}
}

func newKey(t *testing.T) string {
	t.Parallel()
	return fmt.Sprint(t.Name(), time.Now().UnixNano())
}

func holder(t *testing.T, key string) *evermind.Holder {
	t.Helper()
	holder, err := server.Client(t).Get(context.Background(), key)
	must(t, err)
	return holder
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func receive[T any](t *testing.T, from <-chan T) T {
	t.Helper()
	select {
	case value := <-from:
		return value
	case <-time.After(testTimeout):
		t.Fatal("timed out")
		panic("unreachable")
	}
}
