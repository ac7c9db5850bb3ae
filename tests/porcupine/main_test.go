package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

// request returns the record of a request for the lock "k" that takes 10 ms.
func request(atMs int, uuid, op, reply string, options ...string) string {
	return fmt.Sprintf(
		`{"key":"k","uuid":%q,"op":%s,"reply":%s,"invoked":%d,"returned":%d,"details":{"options":{%s}}}`,
		uuid, op, reply, atMs*1e6, (atMs+10)*1e6,
		strings.Join(append([]string{`"mode":"Exclusive"`}, options...), ","))
}

// grant returns the record of a lease of 1,100 ms.
func grant(atMs int, uuid string, token int, options ...string) string {
	reply := fmt.Sprintf(`{"Granted":{"token":%d,"expires_in_ms":1100}}`, token)
	return request(atMs, uuid, `{"Acquire":{}}`, reply, options...)
}

func unlock(atMs int, uuid string, options ...string) string {
	return request(atMs, uuid, `"Release"`, `"Released"`, options...)
}

func read(atMs, token int) string {
	return request(atMs, "", `"Read"`, fmt.Sprintf(`{"Held":{"token":%d}}`, token))
}

// parse returns a history in which the grant with token 50 is force-released immediately after
// 100 ms. The forced release of token 60 is not immediate.
func parse(t *testing.T, records ...string) history {
	t.Helper()
	text := `{"forced":[{"token":50,"at":100000000,"is_immediate":true},{"token":60,"at":100000000}],"records":[` + strings.Join(records, ",") + `]}`
	var h history
	if err := json.Unmarshal([]byte(text), &h); err != nil {
		t.Fatal(err)
	}
	return h
}

func expect(t *testing.T, isAccepted bool, driftPerMille int64, cases map[string][]string) {
	t.Helper()
	for name, records := range cases {
		v, err := check(operations(parse(t, records...), driftPerMille), time.Minute)
		if err != nil || (v.Rejected == nil) != isAccepted {
			t.Errorf("%s: %+v, %v", name, v, err)
		}
	}
}

var (
	first        = grant(0, "a", 1)
	inSession    = grant(0, "a", 1, `"session":"s"`)
	closeSession = request(100, "s", `{"Session":"Close"}`, `"Unknown"`)
	lostAcquire  = request(20, "b", `{"Acquire":{}}`, `"Unknown"`)
	lostRelease  = request(100, "a", `"Release"`, `"Unknown"`)
	extend       = request(100, "a", `{"Extend":{}}`, `{"Extended":{"token":1,"expires_in_ms":5000}}`)
	readFree     = request(100, "", `"Read"`, `"Free"`)
)

func TestCorrectHistoriesAreAccepted(t *testing.T) {
	numbered := func(record string) string { return `{"idempotency":"c/1",` + record[1:] }
	expect(t, true, 0, map[string][]string{
		"hand-off":         {first, grant(95, "b", 2), unlock(100, "a")},
		"expiry":           {first, grant(1090, "b", 2)},
		"reads":            {first, read(20, 1), unlock(40, "a"), readFree},
		"repeated acquire": {first, grant(50, "a", 1)},
		"repeated release": {first, numbered(unlock(20, "a")), grant(40, "b", 2), numbered(unlock(60, "a"))},
		"lost acquire":     {lostAcquire, read(40, 2), grant(60, "b", 2)},
		"lost release":     {first, lostRelease, read(200, 1), grant(300, "b", 2)},
		"cancelled wait":   {first, lostAcquire, unlock(40, "b"), read(60, 1)},
		"deferred release": {first, unlock(20, "a", `"after_ms":50`), read(40, 1), readFree},
		"closed session":   {inSession, closeSession, grant(200, "b", 2)},
		"forced release":   {grant(0, "a", 50), grant(200, "b", 51)},
	})
}

func TestWrongHistoriesAreRejected(t *testing.T) {
	expect(t, false, 0, map[string][]string{
		"two holders":                 {first, grant(0, "b", 2)},
		"one token for two":           {first, grant(2000, "b", 1)},
		"lower token":                 {grant(0, "a", 2), grant(2000, "b", 1)},
		"early expiry":                {first, grant(1080, "b", 2)},
		"forgotten extension":         {first, extend, grant(2000, "b", 2)},
		"extension after the release": {first, unlock(20, "a"), extend},
		"stale read":                  {first, unlock(20, "a"), read(40, 1)},
		"forgotten grant":             {first, readFree},
		"release by a stranger":       {first, unlock(20, "b")},
		"release by a waiter":         {first, lostAcquire, unlock(40, "b"), readFree},
		"before a lost release":       {first, grant(50, "b", 2), lostRelease},
		"before a session closes":     {inSession, grant(50, "b", 2), closeSession},
		"a forced release that waits": {grant(0, "a", 60), grant(200, "b", 61)},
		"before a forced release":     {grant(0, "a", 50), grant(50, "b", 51)},
		"second key":                  {grant(0, "a", 1, `"keys":["i","l"]`), grant(50, "b", 2, `"keys":["j","l"]`)},
	})
}

func TestAFastClockShortensALease(t *testing.T) {
	expect(t, true, 100, map[string][]string{"by 10 %": {first, grant(990, "b", 2)}})
	expect(t, false, 100, map[string][]string{"by more": {first, grant(980, "b", 2)}})
}

func TestAHistoryWithoutExclusiveLocksIsNoPass(t *testing.T) {
	shared := parse(t, grant(0, "a", 1, `"mode":"Shared"`))
	if v, err := check(operations(shared, 0), time.Minute); err == nil {
		t.Errorf("%+v", v)
	}
}

func TestATimeoutIsNoPass(t *testing.T) {
	// The search must try each subset of the concurrent reads before it can reject.
	records := []string{first, readFree}
	for range 60 {
		records = append(records, read(20, 1))
	}
	if v, err := check(operations(parse(t, records...), 0), time.Millisecond); err == nil {
		t.Errorf("%+v", v)
	}
}
