package evermind

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/user"
	"strings"
	"time"

	"evermind.sh/evermind/internal/reload"
	"evermind.sh/evermind/internal/transport"
)

// The default time limit of a call. Hedging reaches five nodes within it.
const defaultTimeout = 5 * time.Second

// Config configures a [Client]. The zero value reads the variables that "evermind dev" prints.
type Config struct {
	// APIKey authenticates the client. It may be a JWT. The default is $EVERMIND_API_KEY.
	APIKey string
	// APIKeyFile is the path of a file with the API key or a JWT, which is read again when it changes. It
	// is ignored if APIKey is set. The default is $EVERMIND_API_KEY_FILE, unless $EVERMIND_API_KEY is set.
	APIKeyFile string
	// TokenProvider optionally returns a JWT or an API key, and replaces APIKey and APIKeyFile. It is
	// called for the first request, after a 401, and for the first request after half of a JWT's
	// lifetime: in its own goroutine, at most once a second, and one call at a time. Its context ends
	// after 30 s, when the client gives the call up, or at [Client.Close].
	//
	// After an error or a panic, the previous token stays in use. A call without a valid token is
	// retried until its time limit, and then fails with [ErrUnauthorized], which wraps the error.
	TokenProvider func(context.Context) (string, error)
	// Endpoints lists the nodes of one cluster, as http://host:port or https://host:port, optionally with a
	// path. The client starts at a random node, and moves to the leader if it acquires often. The default
	// is the comma-separated $EVERMIND_BASE_URL, or else the three nodes of "evermind dev". Each address of
	// a name counts as a node, up to 16. Requests use the proxy of [http.ProxyFromEnvironment].
	Endpoints []string
	// Timeout is the time after its wait, or after its start if it has no wait, at which a call fails
	// with [ErrUnavailable] or [ErrOutcomeUnknown]: 1 ms to 24 h. The default is 5 s. It includes
	// retries, queueing in the client and connecting. A single attempt may use all of it, so raise it on a
	// slow link. It does not apply to renewals and watchers.
	Timeout time.Duration
	// DisableAsyncRelease makes [Client.Do] and [Session.Do] wait for the commit of their release, as
	// [Lock.Unlock] does. By default they return when the leader has checked and ordered the release. If
	// that leader then fails, other clients find the lock held until this client has repeated the
	// release. A refusal after the return is logged as a warning.
	DisableAsyncRelease bool
	// CAFile is the path of the PEM certificates to trust instead of the system's. The default is
	// $EVERMIND_CA_FILE. The file is read again when it changes. It is ignored if TLS has RootCAs.
	CAFile string
	// CertFile and KeyFile are the paths of a client certificate and its private key in PEM, for a gateway
	// that requires one. The defaults are $EVERMIND_CERT_FILE and $EVERMIND_KEY_FILE. The files are read
	// again when they change, and take effect once they match. They are ignored if TLS has a certificate.
	CertFile, KeyFile string
	// TLS optionally has further settings, such as the lowest version.
	TLS *tls.Config
	// WrapTransport optionally wraps the client's transport, for example to trace requests. [New] calls
	// it once. The wrapper must pass each request on with its context, or a child of that context. It
	// must not queue or retry requests, or buffer responses. A request has the context values of its
	// first call, and may outlive that call.
	WrapTransport func(http.RoundTripper) http.RoundTripper
	// Prefix is added to every key, and removed from the keys in results.
	Prefix string
	// Owner is the label that other clients see on locks and sessions: up to 128 bytes. The default
	// is user@host:pid or, with a JWT or a TokenProvider, the token's subject.
	Owner string
	// Logger gets losses and failed releases at level Warn, and retries at level Info. By default the
	// warnings go to [slog.Default], and retries are not logged.
	Logger *slog.Logger
	// Hook optionally gets an event for each acquire, loss, retry and release. Its context has the
	// values of the caller's context, and may be done. Hook must be safe for concurrent use. It delays
	// the acquire or release that it reports, but no renewal and no signal of a loss. A panic is logged.
	// A release may be reported after [Client.Do] has returned, so do not pass Do a context that is then
	// reused, such as a *gin.Context.
	Hook func(context.Context, HookEvent)
	// TraceParent optionally returns the W3C traceparent header for the context of a call, or "". It
	// must not block. A batch carries the header of its first call.
	TraceParent func(context.Context) string
}

// Format prints the configuration without its secrets, for every verb.
func (c Config) Format(state fmt.State, _ rune) {
	fmt.Fprintf(state, "{Endpoints:%v Prefix:%s Owner:%s}", c.Endpoints, c.Prefix, c.Owner)
}

// LogValue implements [slog.LogValuer], and omits the secrets.
func (c Config) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(c)) }

func (c Config) validate() error {
	_, err := toMs("the timeout", cmp.Or(c.Timeout, defaultTimeout), time.Millisecond, day)
	return err
}

func (c Config) endpoints() []string {
	if len(c.Endpoints) > 0 {
		return c.Endpoints
	}
	if urls := strings.Fields(strings.ReplaceAll(os.Getenv("EVERMIND_BASE_URL"), ",", " ")); len(urls) > 0 {
		return urls
	}
	return []string{"http://127.0.0.1:7601", "http://127.0.0.1:7602", "http://127.0.0.1:7603"}
}

func (c Config) apiKey() (*reload.Value[string], error) {
	if c.TokenProvider != nil {
		return reload.Constant(""), nil
	}
	key, path := c.APIKey, c.APIKeyFile
	if key == "" && path == "" {
		key, path = variable("EVERMIND_API_KEY"), variable("EVERMIND_API_KEY_FILE")
	}
	if key == "" && path != "" {
		return load(apiKeyParser(), reload.File{Setting: "APIKeyFile or EVERMIND_API_KEY_FILE", Path: path})
	}
	if key == "" && os.Getenv("EVERMIND_LOCK_KEY") != "" {
		return nil, invalid("the API key is missing or empty; hint: `evermind lock run` and `elect` pass it to a command only with --pass-api-key")
	}
	if key == "" {
		return nil, invalid("the API key is missing or empty; set Config.APIKey, Config.TokenProvider, EVERMIND_API_KEY or EVERMIND_API_KEY_FILE")
	}
	if !isVisibleASCII(key) {
		return nil, invalid("the API key must have only visible ASCII characters; check it for spaces and line breaks")
	}
	return reload.Constant(key), nil
}

// tokenProvider returns the provider with a check of its values, or nil.
func (c Config) tokenProvider() func(context.Context) (string, error) {
	if c.TokenProvider == nil {
		return nil
	}
	return func(ctx context.Context) (string, error) {
		token, err := c.TokenProvider(ctx)
		if token = strings.TrimSpace(token); err == nil && (token == "" || !isVisibleASCII(token)) {
			err = errors.New("it must return one token and nothing else")
		}
		return token, err
	}
}

// variable returns an environment variable without the white space around it.
func variable(name string) string { return strings.TrimSpace(os.Getenv(name)) }

func load[T any](parse func([][]byte) (T, error), files ...reload.File) (*reload.Value[T], error) {
	value, err := reload.Load(parse, files...)
	if err != nil {
		return nil, &Error{Code: "invalid_request", Message: "cannot use a file", cause: err}
	}
	return value, nil
}

// apiKeyParser returns a parser for the successive contents of one file.
func apiKeyParser() func([][]byte) (string, error) {
	var current string
	return func(contents [][]byte) (string, error) {
		key := string(bytes.TrimSpace(contents[0]))
		if key == "" {
			return "", errors.New("it is empty")
		}
		if !isVisibleASCII(key) {
			return "", errors.New("it must contain one API key and nothing else")
		}
		if isHalfWritten(key, current) {
			return "", errors.New("it is half-written")
		}
		current = key
		return key, nil
	}
}

// isHalfWritten returns true if key is the start of a key or a JWT like previous. A JWT with a part of
// its signature is not recognized: it gets 401, after which the file is read again.
func isHalfWritten(key, previous string) bool {
	startsWith := func(prefix string) bool { return strings.HasPrefix(key, prefix) || strings.HasPrefix(prefix, key) }
	const length = 62 // Generated keys have one prefix and one length.
	return startsWith("evk_") && len(key) < length && len(previous) == length ||
		startsWith("eyJ") && !transport.IsJWT(key) && transport.IsJWT(previous)
}

func isVisibleASCII(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r < '!' || r > '~' })
}

// owner returns the label of locks, or "" to let the server use the subject of a token.
func (c Config) owner(apiKey string) string {
	if c.Owner != "" || c.TokenProvider != nil || transport.IsJWT(apiKey) {
		return c.Owner
	}
	return defaultOwner()
}

// defaultOwner returns user@host:pid, or "" if the server might refuse that.
func defaultOwner() string {
	host, _ := os.Hostname()
	owner := strings.TrimPrefix(fmt.Sprintf("%s@%s:%d", userName(), host, os.Getpid()), "@")
	if len(owner) > 128 || !isVisibleASCII(owner) {
		return ""
	}
	return owner
}

// userName returns the name of the process's user, or "" if it has none.
func userName() string {
	if name := cmp.Or(os.Getenv("USER"), os.Getenv("USERNAME")); name != "" {
		return name
	}
	// Cron and containers often set neither variable.
	if account, err := user.Current(); err == nil {
		return account.Username
	}
	return ""
}
