package transport

// The paths of the calls that the transport treats specially.
const (
	Acquire      = "/lock/acquire"
	Extend       = "/lock/extend"
	Release      = "/lock/release"
	Sessions     = "/v1/sessions"
	KeepAlive    = "/v1/sessions/keepalive"
	CloseSession = "/v1/sessions/close"
)

// route has the properties of a path. The zero value applies to all other paths.
type route struct {
	lane     laneKind
	batchOp  string // The name in a batch, or "" if the call needs a single request.
	numbered bool
}

var routes = map[string]route{
	Acquire:      {lane: general, batchOp: "acquire", numbered: true},
	Extend:       {lane: renewals, batchOp: "extend", numbered: true},
	Release:      {lane: releases, batchOp: "release", numbered: true},
	Sessions:     {lane: general, numbered: true},
	KeepAlive:    {lane: renewals, batchOp: "keepAlive"},
	CloseSession: {lane: releases},
}
