package transport

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"syscall"
	"time"

	"evermind.sh/evermind/internal/clock"
)

// The codes of failures that the client detects. A proxy's error has the code http_STATUS.
const (
	Cancelled      = "cancelled"
	Closed         = "client_closed"
	Unreachable    = "unreachable"
	NotUnderstood  = "not_understood"
	OutcomeUnknown = "outcome_unknown"
)

const mismatch, unauthorized = "idempotency_mismatch", "unauthorized"

// repeatReason is a reason to send an operation to the same node again. The node has not failed, so
// there is no backoff, and the retry throttle does not apply.
type repeatReason uint8

const (
	noRepeat       repeatReason = iota
	queued                      // The node keeps the queue position for a single request.
	limitedInBatch              // The limit may apply only to batches.
	batchRefused
	keyChanged // The API key or the client certificate.
)

// Reply is the outcome of a request or a call.
type Reply struct {
	// Code is empty after a success.
	Code, Message, RequestID string
	// Status is 0 without a response.
	Status     int
	Body       []byte
	RetryAfter time.Duration
	Cause      error
	// Others has the failures of the other endpoints, each after "; ". It follows the cause in a message.
	Others string
	// Sent is the moment before the request that has this outcome was sent.
	Sent clock.Moment
	// Forgotten is true if an earlier request may have taken effect under a dropped client id.
	Forgotten bool
	// Unsent is true if no request of the call has left the machine.
	Unsent bool
	// Async is true if this is the reply to the request that asked for an acceptance.
	Async bool

	received time.Duration // On the monotonic clock.
	foreign  bool          // The response is not from a node, but for example from a proxy.
	repeat   repeatReason
	// An earlier request may have taken effect, and this reply does not tell.
	unresolved bool
}

var unanswered = Reply{Code: Unreachable, Message: "no node answered in time"}

// clientRefused matches the alerts with which a peer refuses a client's certificate, or the lack of one.
// crypto/tls does not export their type. Under TLS 1.3 they arrive in place of the response.
var clientRefused = regexp.MustCompile(`remote error: tls: ([a-z ]*certificate|handshake failure|access denied)`)

func unreachable(endpoint string, cause error) Reply {
	if failure, ok := errors.AsType[*net.OpError](cause); ok && failure.Op == "proxyconnect" {
		cause = fmt.Errorf("%w; hint: check HTTPS_PROXY, HTTP_PROXY and NO_PROXY", cause)
	} else if errors.Is(cause, syscall.ECONNREFUSED) {
		cause = fmt.Errorf("%w; hint: check that the cluster is running, and check EVERMIND_BASE_URL", cause)
	} else if errors.As(cause, new(tls.RecordHeaderError)) {
		cause = fmt.Errorf("%w; hint: if the cluster does not use TLS, use http://", cause)
	} else if errors.As(cause, new(*tls.CertificateVerificationError)) {
		cause = fmt.Errorf("%w; hint: check the endpoint's name, and Config.CAFile or EVERMIND_CA_FILE", cause)
	} else if clientRefused.MatchString(cause.Error()) {
		cause = fmt.Errorf("%w; hint: check whether the endpoint needs a client certificate, and accepts this one", cause)
	}
	return Reply{Code: Unreachable, Message: "no answer from " + endpoint, Cause: cause}
}

func parseReply(status int, body []byte, retryAfterSeconds int) Reply {
	r := Reply{Status: status, Body: body}
	if status/100 == 2 {
		if status != http.StatusNoContent && !bytes.HasPrefix(bytes.TrimSpace(body), []byte("{")) {
			r.Code, r.Message, r.foreign = NotUnderstood, "the response is not from an Evermind node", true
		}
		return r
	}
	r.RetryAfter = time.Duration(min(max(retryAfterSeconds, 0), 1<<30)) * time.Second
	var problem struct{ Code, Message, RequestID string }
	switch {
	case status/100 == 3:
		r.Code, r.foreign = "redirected", true
		r.Message = "the endpoint redirects; use the target of the redirect as the endpoint"
	case json.Unmarshal(body, &problem) != nil || problem.Code == "" || status == http.StatusBadGateway,
		status == http.StatusTooManyRequests && problem.Code != "rate_limited" && problem.Code != "limit_reached":
		r.Code, r.foreign = fmt.Sprintf("http_%d", status), true
		r.Message = fmt.Sprintf("HTTP %d without an Evermind error", status)
		if bytes.HasPrefix(body, []byte("This port uses TLS")) {
			r.Message += "; hint: the port uses TLS, so use https://"
		}
	default:
		r.Code, r.Message, r.RequestID = problem.Code, problem.Message, problem.RequestID
		if r.Code == "wrong_cluster" {
			r.Message += "; hint: check the endpoints, or restart the client if its cluster was replaced"
		}
	}
	return r
}

// summary describes a failure that has a response or a cause.
func (r *Reply) summary() string {
	switch {
	case r.awaitsToken():
		return fmt.Sprintf("%s: %v", r.Code, r.Cause)
	case r.Cause != nil:
		return r.Cause.Error()
	case r.foreign:
		return fmt.Sprintf("HTTP %d", r.Status)
	}
	return fmt.Sprintf("HTTP %d %s", r.Status, r.Code)
}

// Unsure returns true if a call may have taken effect although it failed. A proxy may have replaced
// the response, and 421, 429 and 503 do not rule out that an earlier request succeeded.
func (r *Reply) Unsure() bool {
	return r.Code != "" && (r.Status < 400 || r.Status >= 500 || r.Status == http.StatusRequestTimeout ||
		r.Status == http.StatusMisdirectedRequest || r.Status == http.StatusTooManyRequests)
}

// Undecided returns true if a call failed without a decision of the cluster, so that it may succeed
// later. A proxy that reloads its routes can answer 404, for example.
func (r *Reply) Undecided() bool { return r.foreign || r.unresolved || r.Unsure() }

// NotApplied returns true if this request certainly had no effect. A proxy's 503 does not prove it.
func (r *Reply) NotApplied() bool {
	switch r.Code {
	case "no_leader", "no_cluster", "not_ready", "restoring", "stopping", "wrong_cluster", "internal":
		return true
	}
	return r.expired() || r.Status == http.StatusTooManyRequests || r.neverSent()
}

// final returns true if another request would not change the outcome.
func (r *Reply) final() bool {
	switch r.Status {
	case 0, http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return false
	case http.StatusGone, http.StatusMisdirectedRequest:
		return false // Another node may still have the events, or belong to the client's cluster.
	}
	return !r.expired() && !r.foreign
}

// looksPermanent returns true if the endpoint is probably misconfigured.
func (r *Reply) looksPermanent() bool {
	isLasting := func(status int) bool {
		return status < 500 && status != http.StatusRequestTimeout && status != http.StatusTooManyRequests
	}
	var refused tunnelRefused
	return r.foreign && isLasting(r.Status) || errors.As(r.Cause, &refused) && isLasting(int(refused)) || r.untrusted()
}

// expired returns true if the cluster no longer accepts the operation's number.
func (r *Reply) expired() bool {
	return r.Code == "client_expired" || r.Code == "operation_stale" || r.Code == mismatch
}

// decides returns true if the reply is the cluster's outcome of the operation. Other refusals, such as
// a 401, happen before the cluster looks the operation up or records its client.
func (r *Reply) decides() bool {
	return !r.foreign && (r.Code == "" || r.Status == http.StatusNotFound ||
		r.Status == http.StatusConflict || r.Status == http.StatusLocked)
}

// blamesNode returns true if other calls would probably fail at the same node.
func (r *Reply) blamesNode() bool {
	return r.foreign || r.Status == 0 || r.Status >= 500 || r.Status == http.StatusMisdirectedRequest
}

// awaitsToken returns true if the request needs a token that the provider may still return.
func (r *Reply) awaitsToken() bool { return r.Code == unauthorized && r.Status == 0 }

func (r *Reply) neverSent() bool {
	var failure *net.OpError
	return errors.As(r.Cause, &failure) && (failure.Op == "dial" || failure.Op == "proxyconnect") ||
		errors.As(r.Cause, new(tunnelRefused)) || r.untrusted() || r.awaitsToken()
}

// untrusted returns true if the peer has an invalid certificate, refuses the client, or does not speak TLS.
func (r *Reply) untrusted() bool {
	var failure *tls.CertificateVerificationError
	var plain tls.RecordHeaderError // Conn is set only for the first record of a handshake.
	return errors.As(r.Cause, &failure) || errors.As(r.Cause, &plain) && plain.Conn != nil ||
		r.Cause != nil && clientRefused.MatchString(r.Cause.Error())
}
