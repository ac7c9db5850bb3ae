// Command porcupine checks the exclusive locks of a recorded history for linearizability.
// README.md describes the model and the output.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

type verdict struct {
	// The number of operations of the accepted locks.
	Accepted int `json:"accepted"`
	// The first lock whose history is not linearizable.
	Rejected *string `json:"rejected"`
}

// check stops at the first rejected lock. It fails if it cannot decide.
func check(byLock map[string][]porcupine.Operation, timeout time.Duration) (verdict, error) {
	var v verdict
	if len(byLock) == 0 {
		return v, errors.New("the history has no operation on an exclusive lock")
	}
	for _, key := range slices.Sorted(maps.Keys(byLock)) {
		switch porcupine.CheckOperationsTimeout(model, byLock[key], timeout) {
		case porcupine.Ok:
			v.Accepted += len(byLock[key])
		case porcupine.Illegal:
			v.Rejected = &key
			return v, nil
		default:
			return v, fmt.Errorf("lock %q is undecided after %v", key, timeout)
		}
	}
	return v, nil
}

func run() (verdict, error) {
	drift := flag.Int64("drift-per-mille", 0, "maximum rate by which a node's clock is fast")
	timeout := flag.Duration("timeout", time.Minute, "time limit for each lock")
	html := flag.String("html", "", "write a visualisation of a rejected lock to this file")
	flag.Parse()
	if flag.NArg() != 1 {
		return verdict{}, errors.New("usage: porcupine [OPTIONS] HISTORY.json")
	}
	text, err := os.ReadFile(flag.Arg(0))
	if err != nil {
		return verdict{}, err
	}
	var h history
	if err := json.Unmarshal(text, &h); err != nil {
		return verdict{}, err
	}
	byLock := operations(h, *drift)
	v, err := check(byLock, *timeout)
	if err != nil {
		return v, err
	}
	if v.Rejected != nil && *html != "" {
		_, info := porcupine.CheckOperationsVerbose(model, byLock[*v.Rejected], *timeout)
		if err := porcupine.VisualizePath(model, info, *html); err != nil {
			fmt.Fprintln(os.Stderr, "warning:", err)
		}
	}
	return v, json.NewEncoder(os.Stdout).Encode(v)
}

func main() {
	v, err := run()
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(2)
	}
	if v.Rejected != nil {
		os.Exit(1)
	}
}
