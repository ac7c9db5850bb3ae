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

// redacted removes secrets from a failure. A proxy or another server may repeat the request in its
// response, and net/http quotes a malformed response.
func (t *Transport) redacted(r Reply) Reply {
	if r.Code == "" {
		return r
	}
	r.Code, r.Message, r.RequestID = t.redact(r.Code), t.redact(r.Message), t.redact(r.RequestID)
	r.Body = []byte(t.redact(string(r.Body))) // The error of an acquire quotes its holder.
	if r.Cause != nil {
		if text := t.redact(r.Cause.Error()); text != r.Cause.Error() {
			r.Cause = errors.New(text)
		}
	}
	return r
}

func (t *Transport) redact(text string) string {
	// A key that an operator has chosen has no prefix.
	if key := strings.TrimPrefix(t.authorization, "Bearer "); len(key) >= secretMin {
		quoted := strconv.Quote(key)
		text = strings.ReplaceAll(text, quoted[1:len(quoted)-1], "[redacted]")
		text = strings.ReplaceAll(text, key, "[redacted]")
	}
	return secretForm.ReplaceAllLiteralString(text, "[redacted]")
}
