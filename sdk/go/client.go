package evermind

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"evermind.sh/evermind/internal/tasks"
	"evermind.sh/evermind/internal/transport"
	"evermind.sh/evermind/internal/waits"
)

// Config configures a [Client]. The zero value reads the variables that "evermind dev" prints.
type Config struct {
	// APIKey authenticates the client. The default is $EVERMIND_API_KEY.
	APIKey string
	// Endpoints lists the nodes of one cluster, as http://host:port or https://host:port. The client
	// starts at a random node and stays with a node that responds. The default is the comma-separated
	// $EVERMIND_BASE_URL, or else the three nodes of "evermind dev". HTTP_PROXY is ignored.
	Endpoints []string
	// CAFile is the path of the PEM certificates to trust instead of the system's. The default is
	// $EVERMIND_CA_FILE. It is ignored if TLS has RootCAs.
	CAFile string
	// TLS optionally has further settings, such as a client certificate.
	TLS *tls.Config
	// Prefix is added to every key, and removed from the keys in results.
	Prefix string
	// Owner is the label that other clients see on locks and sessions: up to 128 bytes. The default
	// is user@host:pid.
	Owner string
	// Logger optionally gets retries at level Info, and losses and failed releases at level Warn.
	Logger *slog.Logger
}

// Format prints the configuration without its secrets, for every verb.
func (c Config) Format(state fmt.State, _ rune) {
	fmt.Fprintf(state, "{Endpoints:%v CAFile:%s Prefix:%s Owner:%s}", c.Endpoints, c.CAFile, c.Prefix, c.Owner)
}

// LogValue implements [slog.LogValuer], and omits the secrets.
func (c Config) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(c)) }

func (c Config) transport(apiKey string) (*transport.Transport, error) {
	if len(c.Endpoints) == 0 {
		c.Endpoints = strings.Fields(strings.ReplaceAll(os.Getenv("EVERMIND_BASE_URL"), ",", " "))
	}
	if len(c.Endpoints) == 0 {
		c.Endpoints = []string{"http://127.0.0.1:7601", "http://127.0.0.1:7602", "http://127.0.0.1:7603"}
	}
	config := cmp.Or(c.TLS.Clone(), &tls.Config{})
	if file := cmp.Or(c.CAFile, os.Getenv("EVERMIND_CA_FILE")); file != "" && config.RootCAs == nil {
		pem, err := os.ReadFile(file)
		if err != nil {
			return nil, &Error{Code: "invalid_request", Message: "cannot read the CA file", cause: err}
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, invalid("the CA file %s has no PEM certificate", file)
		}
	}
	t, err := transport.New(c.Endpoints, apiKey, config, c.Logger)
	if err != nil {
		return nil, invalid("%v", err)
	}
	return t, nil
}

// Client is a client of one cluster. It is safe for concurrent use.
type Client struct {
	transport     *transport.Transport
	prefix, owner string
	log           *slog.Logger
	tasks         tasks.Group // Acquires, renewals and background releases.
	waits         waits.Slots
	close         sync.Once

	mu       sync.Mutex
	closed   bool
	locks    map[*Lock]struct{}
	sessions map[*Session]struct{}
}

// New returns a client, without connecting. It fails with [ErrInvalid] if config is wrong or no API
// key is set.
func New(config Config) (*Client, error) {
	apiKey := cmp.Or(config.APIKey, strings.TrimSpace(os.Getenv("EVERMIND_API_KEY")))
	if apiKey == "" || !isVisibleASCII(apiKey) {
		return nil, invalid("the API key is missing or malformed; set Config.APIKey or EVERMIND_API_KEY")
	}
	t, err := config.transport(apiKey)
	if err != nil {
		return nil, err
	}
	return &Client{
		transport: t, prefix: config.Prefix, owner: cmp.Or(config.Owner, defaultOwner()), log: config.Logger,
		locks: map[*Lock]struct{}{}, sessions: map[*Session]struct{}{},
	}, nil
}

func isVisibleASCII(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r < '!' || r > '~' })
}

// defaultOwner returns user@host:pid, or "" if the server might refuse that.
func defaultOwner() string {
	host, _ := os.Hostname()
	user := cmp.Or(os.Getenv("USER"), os.Getenv("USERNAME"))
	owner := strings.TrimPrefix(fmt.Sprintf("%s@%s:%d", user, host, os.Getpid()), "@")
	if len(owner) > 128 || !isVisibleASCII(owner) {
		return ""
	}
	return owner
}

// Close ends all goroutines and connections of the client, within about 4 s even without a network.
// Pending and later calls fail with [ErrClosed]. The result is always nil.
//
// Close cancels the contexts of all locks and sessions, but never releases a lock that may be in
// use. Holders get 2 s to unlock. After that their locks, and the sessions of these locks, are left
// to expire. The other sessions are closed.
func (c *Client) Close() error {
	c.close.Do(func() {
		c.mu.Lock()
		c.closed = true
		locks, sessions := slices.Collect(maps.Keys(c.locks)), maps.Clone(c.sessions)
		c.mu.Unlock()
		c.transport.Drain()
		for session := range sessions {
			session.end(closed())
		}
		for _, lock := range locks {
			lock.expire(closed())
		}
		patience, cancel := context.WithTimeout(context.Background(), releaseMax)
		defer cancel()
		for _, lock := range locks {
			select {
			case <-lock.unlocked:
			case <-patience.Done():
				delete(sessions, lock.session)
			}
		}
		for session := range sessions {
			c.tasks.Go(func() { _ = session.Close(context.Background()) })
		}
		c.tasks.Close()
		c.transport.Close()
	})
	return nil
}

// warn logs an error, unless closing the client caused it.
func (c *Client) warn(message string, err error) {
	select {
	case <-c.transport.Draining():
	default:
		if c.log != nil {
			c.log.Warn("evermind: "+message, "error", err)
		}
	}
}

// pause waits for d. It fails if ctx is done or the client is closed first.
func (c *Client) pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return cancelled(ctx)
	case <-c.transport.Draining():
		return closed()
	}
}

// CreateAPIKey creates an API key with the default permissions for a licence, and returns its
// secret. It ignores config.APIKey. The secret is sent only once, so a request that may have reached
// the cluster is not repeated: the call then fails with [ErrOutcomeUnknown].
func CreateAPIKey(ctx context.Context, config Config, licenceKey string) (string, error) {
	t, err := config.transport("")
	if err != nil {
		return "", err
	}
	defer t.Close()
	body := encode(map[string]string{"licenceKey": licenceKey})
	reply := t.Do(ctx, transport.Call{Path: "/api-key", Body: body, Once: true})
	var created struct{ APIKey string }
	if err = decode(ctx, &reply, &created); err == nil && created.APIKey == "" {
		err = notUnderstood()
	}
	if reply.Unsure() && !reply.NotApplied() {
		err = &Error{Code: transport.OutcomeUnknown, Message: "an API key may have been created", cause: err}
	}
	return created.APIKey, err
}

// encode marshals a request body, whose type has no value that JSON cannot represent.
func encode(body any) []byte {
	encoded, _ := json.Marshal(body)
	return encoded
}
