package main

import (
	"encoding/json"
	"fmt"
	"time"
)

// A history has the fields of `History` in tests/checker/src/history.rs that the model needs. All
// times count from the start of the run, on the clients' clock.
type history struct {
	Records []record
	Forced  []struct {
		Token       uint64
		At          time.Duration
		IsImmediate bool `json:"is_immediate"`
	}
}

type record struct {
	Client      int
	Key         string
	UUID        string
	Idempotency string
	Op          variant
	Reply       variant
	Invoked     time.Duration
	Returned    time.Duration
	Details     struct {
		Options struct {
			Keys    []string
			AnyOf   []string `json:"any_of"`
			Mode    variant
			Session string
			AfterMs int64 `json:"after_ms"`
		}
	}
}

func (r record) locks() []string {
	// The release of a pool may name any member. The key of a grant is its member.
	if members := r.Details.Options.AnyOf; len(members) > 0 && r.Op.name == "Release" {
		return members
	}
	if keys := r.Details.Options.Keys; len(keys) > 0 {
		return keys
	}
	return []string{r.Key}
}

// A variant is a value of a Rust enum: "Name", or {"Name": fields}. An operation on a session has
// the name of its inner variant, such as "Close".
type variant struct {
	name  string
	grant struct {
		Token       uint64
		ExpiresInMs int64  `json:"expires_in_ms"`
		WaitedMs    int64  `json:"waited_ms"`
		LeaseMs     uint64 `json:"lease_ms"`
		IsImmediate bool   `json:"is_immediate"`
	}
}

func (v *variant) UnmarshalJSON(text []byte) error {
	if text[0] == '"' {
		return json.Unmarshal(text, &v.name)
	}
	var tagged map[string]json.RawMessage
	if err := json.Unmarshal(text, &tagged); err != nil || len(tagged) != 1 {
		return fmt.Errorf("not an enum: %s", text)
	}
	for name, fields := range tagged {
		v.name = name
		switch name {
		case "Session":
			return v.UnmarshalJSON(fields)
		case "Granted", "Extended", "Held", "SetLease":
			return json.Unmarshal(fields, &v.grant)
		}
	}
	return nil
}
