package transport

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

// No valid API key is shorter. Replacing a shorter text would garble error codes.
const secretMin = 16

// The header of a JWT is a JSON object in Base64.
const jwtPattern = `eyJ[\w-]+\.[\w-]+\.[\w-]+`

var (
	// secretForm matches API keys, licence keys, session ids and JWTs.
	secretForm = regexp.MustCompile(`ev[kls]_[0-9A-Za-z]{16,}|` + jwtPattern)
	jwtForm    = regexp.MustCompile(`^` + jwtPattern + `$`)
)

// IsJWT returns true if text has the three parts of a signed JWT.
func IsJWT(text string) bool { return jwtForm.MatchString(text) }

// redact removes secrets from a failure. A proxy or another server may repeat the request in its
// response, and net/http quotes a malformed response.
func (r *Reply) redact(apiKey string) {
	if r.Code == "" {
		return
	}
	clean := func(text string) string { return redact(text, apiKey) }
	r.Code, r.Message, r.RequestID = clean(r.Code), clean(r.Message), clean(r.RequestID)
	r.Body = []byte(clean(string(r.Body))) // The error of an acquire quotes its holder.
	r.Cause = redactError(r.Cause, apiKey)
}

// redactError returns err itself, unless its text has a secret.
func redactError(err error, key string) error {
	if err != nil {
		if text := redact(err.Error(), key); text != err.Error() {
			return errors.New(text)
		}
	}
	return err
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
