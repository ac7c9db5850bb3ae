package transport

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

// No valid API key is shorter. Replacing a shorter text would garble error codes.
const secretMin = 16

// secretForm matches API keys, licence keys and session ids.
var secretForm = regexp.MustCompile(`ev[kls]_[0-9A-Za-z]{16,}`)

// HasSecret returns true if a part of text has the form of a secret.
func HasSecret(text string) bool { return secretForm.MatchString(text) }

// redact removes secrets from a failure. A proxy or another server may repeat the request in its
// response, and net/http quotes a malformed response.
func (r *Reply) redact(apiKey string) {
	if r.Code == "" {
		return
	}
	clean := func(text string) string { return redact(text, apiKey) }
	r.Code, r.Message, r.RequestID = clean(r.Code), clean(r.Message), clean(r.RequestID)
	r.Body = []byte(clean(string(r.Body))) // The error of an acquire quotes its holder.
	if r.Cause != nil {
		if text := clean(r.Cause.Error()); text != r.Cause.Error() {
			r.Cause = errors.New(text)
		}
	}
}

func redact(text, key string) string {
	// A key that an operator has chosen has no prefix.
	if len(key) >= secretMin {
		quoted := strconv.Quote(key)
		text = strings.ReplaceAll(text, quoted[1:len(quoted)-1], "[redacted]")
		text = strings.ReplaceAll(text, key, "[redacted]")
	}
	return secretForm.ReplaceAllLiteralString(text, "[redacted]")
}
