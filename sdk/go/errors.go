package evermind

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"evermind.sh/evermind/internal/transport"
)

// The classes of errors, for [errors.Is]. An [Error] with an unknown code has no class. An error
// also matches the class of its cause, so test for [ErrLockLost] first.
var (
	// ErrNotAcquired means that the lock was still held or frozen when the wait ended, or that another
	// client evicted the waiter.
	ErrNotAcquired = errors.New("evermind: lock not acquired")
	// ErrFrozen means that a freeze covers the lock, so that possibly no other client does the work.
	// The error also matches [ErrNotAcquired], and has the details in [Error.Freeze].
	ErrFrozen = errors.New("evermind: lock frozen")
	// ErrNotOwner means that another uuid holds the lock.
	ErrNotOwner = errors.New("evermind: not the owner")
	// ErrNotFound means that the lock has no holder.
	ErrNotFound = errors.New("evermind: lock not found")
	// ErrLockLost means that a lock or a session has ended or may have ended. The last work under
	// the lock may have overlapped with another holder.
	ErrLockLost = errors.New("evermind: lock lost")
	// ErrUnauthorized means that the API key or token is unknown, expired or deleted, or that the token
	// provider has failed.
	ErrUnauthorized = errors.New("evermind: unauthorized")
	// ErrQuotaExceeded means that the licence's quota is used up.
	ErrQuotaExceeded = errors.New("evermind: quota exceeded")
	// ErrLicenceInactive means that the licence is unknown, expired or revoked.
	ErrLicenceInactive = errors.New("evermind: licence inactive")
	// ErrRateLimited means that there are too many requests, waits or locks.
	ErrRateLimited = errors.New("evermind: rate limited")
	// ErrUnavailable means that no node could serve the call in time. A request that was sent before
	// its connection broke may have taken effect.
	ErrUnavailable = errors.New("evermind: cluster unavailable")
	// ErrOutcomeUnknown means that the call may or may not have taken effect.
	ErrOutcomeUnknown = errors.New("evermind: outcome unknown")
	// ErrInvalid means that an argument is wrong, so a retry cannot succeed.
	ErrInvalid = errors.New("evermind: invalid argument")
	// ErrClosed means that the client is closed.
	ErrClosed = errors.New("evermind: client closed")
)

var classes = map[string]error{
	"lock_held":              ErrNotAcquired,
	"evicted":                ErrNotAcquired,
	"not_owner":              ErrNotOwner,
	"lock_not_found":         ErrNotFound,
	"lock_lost":              ErrLockLost,
	"grant_ended":            ErrLockLost,
	"stage_ended":            ErrLockLost,
	"force_released":         ErrLockLost,
	"session_not_found":      ErrLockLost,
	"unauthorized":           ErrUnauthorized,
	"http_401":               ErrUnauthorized,
	"quota_exceeded":         ErrQuotaExceeded,
	"licence_inactive":       ErrLicenceInactive,
	"rate_limited":           ErrRateLimited,
	"limit_reached":          ErrRateLimited,
	"http_429":               ErrRateLimited,
	"no_leader":              ErrUnavailable,
	"no_cluster":             ErrUnavailable,
	"not_ready":              ErrUnavailable,
	"restoring":              ErrUnavailable,
	"stopping":               ErrUnavailable,
	"wrong_cluster":          ErrUnavailable,
	"unreachable":            ErrUnavailable,
	"outcome_unknown":        ErrOutcomeUnknown,
	"http_504":               ErrOutcomeUnknown,
	"invalid_request":        ErrInvalid,
	"body_too_large":         ErrInvalid,
	"unsupported_media_type": ErrInvalid,
	"idempotency_mismatch":   ErrInvalid,
	"client_closed":          ErrClosed,
}

// Error is a failure that the cluster reported or the client detected. It contains no secret.
type Error struct {
	// Code is the API's error code, such as "lock_held". The client adds "lock_lost", "unreachable",
	// "client_closed", "not_understood", "redirected", and "http_502" and the like for a proxy.
	Code string
	// Message describes the failure for people.
	Message string
	// Status is the HTTP status, or 0 without a response.
	Status int
	// RequestID identifies the request in the server's logs. It may be empty.
	RequestID string
	// RetryAfter is the delay that the server suggests before a retry, or 0.
	RetryAfter time.Duration
	// BlockedBy is the cause of "lock_held" or "evicted", which Message describes: "holder", "waiter",
	// "cooldown", "lock_delay", "forced_release", "freeze" or "stage". Later servers may add causes.
	BlockedBy string
	// Holder describes the holder after "lock_held". It is nil if the lock is only reserved or frozen.
	Holder *Holder
	// Freeze is the freeze that covers the lock after "lock_held" or "evicted", or nil.
	Freeze *Freeze

	cause  error
	others string // The failures of the other endpoints.
}

// Error returns the message with its cause.
func (e *Error) Error() string {
	if e.cause == nil {
		return "evermind: " + e.Message + e.others
	}
	return "evermind: " + e.Message + ": " + strings.TrimPrefix(e.cause.Error(), "evermind: ") + e.others
}

// Unwrap returns the underlying error, such as a network error or the reason for a loss, or nil.
func (e *Error) Unwrap() error { return e.cause }

// Is reports whether target is the class of e, such as [ErrNotAcquired].
func (e *Error) Is(target error) bool {
	if target == ErrFrozen {
		return e.Freeze != nil
	}
	if class, known := classes[e.Code]; known {
		return target == class
	}
	return target == ErrUnavailable && strings.HasPrefix(e.Code, "http_5")
}

func invalid(format string, args ...any) error {
	return &Error{Code: "invalid_request", Message: fmt.Sprintf(format, args...)}
}

func closed() error { return &Error{Code: transport.Closed, Message: "the client is closed"} }

func notUnderstood() error {
	return &Error{Code: transport.NotUnderstood, Message: "the response is not from an Evermind node"}
}

// cancelled returns the error of a context that is done, with its cause if it has one.
func cancelled(ctx context.Context) error {
	if cause := context.Cause(ctx); cause != ctx.Err() {
		return fmt.Errorf("%w: %w", ctx.Err(), cause)
	}
	return ctx.Err()
}

// decode returns the error of a reply, or stores its body in result unless result is nil.
func decode(ctx context.Context, reply *transport.Reply, result any) error {
	switch {
	case reply.Code == transport.Cancelled:
		return cancelled(ctx)
	case reply.Code != "":
		return &Error{
			Code: reply.Code, Message: reply.Message, Status: reply.Status,
			RequestID: reply.RequestID, RetryAfter: reply.RetryAfter, cause: reply.Cause, others: reply.Others,
		}
	case result != nil && json.Unmarshal(reply.Body, result) != nil:
		return notUnderstood()
	}
	return nil
}

// hasEnded returns true if the cluster reports that a grant is over.
func hasEnded(err error) bool {
	return errors.Is(err, ErrNotOwner) || errors.Is(err, ErrNotFound) || errors.Is(err, ErrLockLost)
}
