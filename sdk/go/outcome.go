package evermind

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
)

const outcomeMessageBytesMax = 256

// Outcome is the result of the work under a lock. A release records it in the lock's history.
// The zero value is a success.
type Outcome struct {
	// Failed is true if the work did not succeed.
	Failed bool
	// Message is an optional text for every reader of the history. Control characters become spaces,
	// and the text is cut to 256 bytes.
	Message string
}

// OutcomeOf returns a success for nil, and otherwise a failure with the name of the error's type,
// such as "*fs.PathError". It skips the wrappers of [fmt.Errorf]. The error's text is left out,
// because it can contain secrets.
func OutcomeOf(err error) Outcome {
	if err == nil {
		return Outcome{}
	}
	name := fmt.Sprintf("%T", err)
	if strings.HasPrefix(name, "*fmt.") && errors.Unwrap(err) != nil {
		return OutcomeOf(errors.Unwrap(err))
	}
	return Outcome{Failed: true, Message: name}
}

// addTo sets the fields of a release to values that the server accepts.
func (o Outcome) addTo(body *holderBody) {
	body.Outcome = "success"
	if o.Failed {
		body.Outcome = "failure"
	}
	message := strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, o.Message)
	// The cut may split a character.
	body.OutcomeMessage = strings.ToValidUTF8(message[:min(len(message), outcomeMessageBytesMax)], "")
}

// SetOutcome sets the outcome that the release of this lock records. It has no effect once the release
// has begun. [Client.Do] sets an outcome itself, and then replaces only a success with a failure.
func (l *Lock) SetOutcome(outcome Outcome) { l.outcome.Store(&outcome) }

// conclude sets the outcome of a scoped call. A function that stops at a loss may return nil.
func (l *Lock) conclude(outcome Outcome) {
	outcome.Failed = outcome.Failed || l.loss.Load() != nil
	if own := l.outcome.Load(); own == nil || outcome.Failed && !own.Failed {
		l.SetOutcome(outcome)
	}
}
