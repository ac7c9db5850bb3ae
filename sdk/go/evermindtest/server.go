// Package evermindtest starts a real Evermind cluster for tests.
//
// It runs "evermind dev" from $EVERMIND_BIN, or else from PATH, with one node on a free loopback
// port. The user's own contexts and EVERMIND_* variables have no effect on it, except for
// EVERMIND_WORKER_THREADS.
package evermindtest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"evermind.sh/evermind"
)

const startMax, stopMax = time.Minute, 10 * time.Second

// Server is a running cluster.
type Server struct {
	// Config connects a client to the cluster.
	Config evermind.Config
	// LicenceKey creates further API keys.
	LicenceKey string
	// PIDs lists the processes of the nodes, for tests of failures.
	PIDs []int

	stop func()
}

// Start starts a cluster that stops when the test ends, or fails the test. The flags are passed to
// "evermind dev", for example "--tls", or "--nodes", "3".
func Start(tb testing.TB, flags ...string) *Server {
	tb.Helper()
	s, err := Launch(flags...)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(s.Close)
	return s
}

// Launch is like [Start] for TestMain and examples. The caller must close the server. Launch fails
// if the cluster is not ready within a minute. On Linux the cluster also stops if the process dies.
func Launch(flags ...string) (*Server, error) {
	dir, err := os.MkdirTemp("", "evermindtest-")
	if err != nil {
		return nil, fmt.Errorf("evermindtest: %w", err)
	}
	args := append([]string{"dev", "--port", "0", "--json"}, flags...)
	if !slices.ContainsFunc(flags, func(flag string) bool { return strings.HasPrefix(flag, "--nodes") }) {
		args = append(args, "--nodes", "1")
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer time.AfterFunc(startMax, cancel).Stop()
	cmd := exec.CommandContext(ctx, cmp.Or(os.Getenv("EVERMIND_BIN"), "evermind"), args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "EVERMIND_") && !strings.HasPrefix(v, "EVERMIND_WORKER_THREADS=")
	})
	cmd.Env = append(cmd.Env, "XDG_CONFIG_HOME="+filepath.Join(dir, "config"), "XDG_RUNTIME_DIR="+dir)
	// SIGTERM lets the command remove its data. After a kill, its nodes stop by themselves.
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = stopMax
	var stderr strings.Builder
	cmd.Stderr = &stderr

	var ready struct {
		Endpoints                  []string
		APIKey, LicenceKey, CAFile string
		Nodes                      []struct{ PID int }
	}
	started, exited := make(chan error), make(chan struct{})
	go func() {
		defer close(exited)
		stopWithThread(cmd)
		started <- start(cmd, &ready)
		_ = cmd.Wait()
	}()
	s := &Server{stop: sync.OnceFunc(func() {
		cancel()
		<-exited
		_ = os.RemoveAll(dir)
	})}
	if err := <-started; err != nil {
		s.Close()
		return nil, fmt.Errorf("evermindtest: evermind dev did not start: %w\n%s"+
			"hint: put evermind into PATH, or set EVERMIND_BIN", err, &stderr)
	}
	s.Config = evermind.Config{APIKey: ready.APIKey, Endpoints: ready.Endpoints, CAFile: ready.CAFile}
	s.LicenceKey = ready.LicenceKey
	for _, node := range ready.Nodes {
		s.PIDs = append(s.PIDs, node.PID)
	}
	return s, nil
}

// start starts cmd, and reads its first line of JSON.
func start(cmd *exec.Cmd, ready any) error {
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	return json.NewDecoder(stdout).Decode(ready)
}

// Client returns a new client of the cluster, which is closed when the test ends. Its default
// timeout is 30 s, so that a busy machine fails no call. Unlock each lock before the test ends, or
// closing the client waits that long for it.
func (s *Server) Client(tb testing.TB) *evermind.Client {
	tb.Helper()
	config := s.Config
	config.Timeout = cmp.Or(config.Timeout, 30*time.Second)
	client, err := evermind.New(config)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = client.Close() })
	return client
}

// Env returns the variables that connect another process to the cluster, as NAME=value.
func (s *Server) Env() []string {
	return []string{
		"EVERMIND_API_KEY=" + s.Config.APIKey,
		"EVERMIND_BASE_URL=" + strings.Join(s.Config.Endpoints, ","),
		"EVERMIND_CA_FILE=" + s.Config.CAFile,
	}
}

// Close stops the cluster and removes its data. A second call has no effect.
func (s *Server) Close() { s.stop() }
