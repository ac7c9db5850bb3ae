package transport

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strconv"
	"sync"
	"time"

	"evermind.sh/evermind/internal/clock"
)

const (
	// A request without a response gives up its place in its request queue after this time. Except
	// for renewals, a longer timeout of the client replaces this time.
	requestMax = 5 * time.Second
	// The number of late renewals that a node keeps open, and the age at which they are closed too.
	keptMax    = 8
	keptAgeMax = 30 * time.Second
	// The time for the response to a long poll after its window.
	pollGrace = 1500 * time.Millisecond
)

// The largest response body in bytes. The server's pages and batches have about 1 MiB.
const responseMax = 16 << 20

// The preference of RFC 7240. See "Accepted releases" in docs/reference/clients.md.
const respondAsync = "respond-async"

// exchange is one HTTP request. Times are on the monotonic clock.
type exchange struct {
	queue    *requestQueue
	attempts []*attempt
	isBatch  bool
	sent     clock.Moment
	// The version of the provider's token, or 0. Only the exchange's goroutine uses it.
	tokenVersion int
	// The context is cancelled only to abort the request. No parent refers to it.
	ctx    context.Context
	cancel context.CancelFunc

	timer            *time.Timer
	hedge            time.Duration // The shortest hedge delay of the calls.
	jitter           float64       // From 0 to 1. Its renewals share it, so that they share a batch again.
	lateAt, closesAt time.Duration
	abandoned        int // The attempts whose calls need no reply.
	isConnected      bool
	isAccepted       bool // The head has arrived before the outcome.
	isLate, ended    bool
	isKept           bool           // It has left its request queue without being closed.
	callers          sync.WaitGroup // The calls that it has answered, until they return.
}

// newExchange takes a place in the request queue for prepared attempts. The caller must run the exchange.
func (q *requestQueue) newExchange(attempts []*attempt, isBatch bool) *exchange {
	e := &exchange{queue: q, attempts: attempts, isBatch: isBatch, sent: clock.Now(), hedge: clock.Never}
	first, now := attempts[0].call, e.sent.Mono
	// The request gets the values of the caller's context only if a wrapper may need them. net/http
	// reads values even after the call has returned, and by then a framework such as gin may have
	// reused the context.
	values := context.Background()
	if q.t.config.Wrap != nil {
		values = context.WithoutCancel(first.ctx)
	}
	e.ctx, e.cancel = context.WithCancel(values)
	e.jitter = rand.Float64()
	q.exchanges++
	for _, a := range attempts {
		c := a.call
		a.exchange = e
		c.open, c.last = append(c.open, a), q.node
		c.sent++
		e.hedge = min(e.hedge, c.hedgeDelay())
		if c.renewal != nil {
			c.renewal.sent(e)
		}
	}
	switch {
	case q.priority == priorityRenewal:
		e.lateAt, e.closesAt = now+e.hedge, now+requestMax
	case q.priority != priorityWait:
		e.lateAt, e.closesAt = now+e.hedge, now+max(requestMax, q.t.config.Timeout)
	case first.isLongPoll():
		// There is no hedge, because each request counts against the server's limit on watchers.
		e.closesAt = now + first.Window + pollGrace
		e.lateAt = e.closesAt
	default:
		first.limitWaitingRequests(now)
		e.lateAt, e.closesAt = e.waitLateAt(now), clock.Never
	}
	e.timer = time.AfterFunc(min(e.lateAt, e.closesAt)-now, e.overdue)
	return e
}

// isWait returns true if the request is an acquire that may wait.
func (e *exchange) isWait() bool {
	return e.queue.priority == priorityWait && !e.attempts[0].call.isLongPoll()
}

// isAwaited returns true if a call still needs the response. A renewal's request can outlive its calls.
func (e *exchange) isAwaited() bool {
	return slices.ContainsFunc(e.attempts, func(a *attempt) bool { return slices.Contains(a.call.open, a) })
}

// connected restarts the times of a renewal's request when it gets its connection, before any of it
// is written. In a process with many busy goroutines a handshake can take seconds. The holder would
// otherwise lose them from its lease, and start another handshake just after sending the request.
func (e *exchange) connected(httptrace.GotConnInfo) {
	e.queue.t.mu.Lock()
	defer e.queue.t.mu.Unlock()
	if e.isConnected {
		return
	}
	began := e.sent.Mono
	e.isConnected, e.sent = true, clock.Now()
	if e.isKept {
		return
	}
	handshake := e.sent.Mono - began
	e.lateAt, e.closesAt = e.lateAt+handshake, e.closesAt+handshake
	for _, a := range e.attempts {
		if r := a.call.renewal; r != nil && a == a.call.newest && !a.call.ended {
			r.postpone(handshake)
		}
	}
}

// overdue is the timer of a request without a response. At lateAt it hedges the request's calls,
// and at closesAt it closes the request. While the request stays late, the timer fires again after
// each hedge delay. If all places in a request queue are taken by requests that hang, that moves
// the attempts behind them to another node.
func (e *exchange) overdue() {
	t := e.queue.t
	t.mu.Lock()
	defer t.mu.Unlock()
	if e.ended || e.ctx.Err() != nil {
		return
	}
	now := clock.Mono()
	if e.isAccepted && !e.isLate && now >= e.lateAt+e.hedge {
		// If the timer fires a whole hedge delay too late, the process was frozen. The node has
		// accepted the request, so its body or a heartbeat has probably arrived meanwhile. The
		// request gets time to read it.
		e.lateAt, e.closesAt = now+e.hedge, max(e.closesAt, now+requestMax)
	}
	if now >= e.lateAt || now >= e.closesAt {
		e.markLate()
		e.lateAt = now + e.hedge
		if now >= e.closesAt && !e.keep() {
			e.cancel()
			return
		}
		for _, a := range e.attempts {
			if a == a.call.newest {
				a.call.hedge()
			}
		}
	}
	e.timer.Reset(min(e.lateAt, e.closesAt) - now)
}

// keep leaves a late renewal open instead of closing it, and returns false if the request is no
// renewal, was kept before, or exceeds the node's limit. On a link whose round trip exceeds
// requestMax, every renewal is late, and closing them all would lose the lock. But the connection
// may also be dead, so the attempt counts as failed, and frees its place in the request queue.
func (e *exchange) keep() bool {
	q, n := e.queue, e.queue.node
	if q.priority != priorityRenewal || e.isKept || n.kept >= keptMax {
		return false
	}
	n.kept++
	e.isKept = true
	e.closesAt += keptAgeMax - requestMax
	e.lateAt = e.closesAt
	q.exchanges--
	for _, a := range e.attempts {
		if r := a.call.renewal; r != nil && slices.Contains(a.call.open, a) {
			failure := unanswered
			failure.received = clock.Mono()
			r.receive(a, &failure)
		}
	}
	if q.hasBacklog() {
		q.startSender()
	}
	return true
}

// markLate moves later requests away from the exchange's node and its idle connections.
func (e *exchange) markLate() {
	// A renewal's request can stay open after its calls have been answered on another connection.
	// Such a request says nothing against the node or its other connections.
	isNewlyLate := !e.isLate && e.isAwaited()
	if isNewlyLate && (e.isConnected || e.queue.priority != priorityRenewal) {
		// If a NAT gateway has dropped this connection, or a load balancer has tied it to a node
		// that hangs, the same may be true of the idle connections. So the next request closes
		// them. The exception is a renewal that is still connecting, because closing the idle
		// connections would abort its handshake too.
		e.queue.node.needsNewConn.Store(true)
	}
	isSlow := true
	// If a wait has had no heartbeat, a proxy may be buffering the response, so the node is not
	// blamed.
	if e.isWait() {
		isSlow = e.isAccepted && !e.isLate
	} else if e.queue.priority == priorityRenewal {
		isSlow = isNewlyLate || e.queue.hasBacklog()
	}
	e.isLate = true
	if isSlow {
		e.queue.t.markSlow(e.queue.node)
	}
}

// run sends the request, and passes the replies to the calls. The caller does not hold the mutex.
func (e *exchange) run() {
	t := e.queue.t
	if e.queue.priority == priorityRenewal { // The request can outlive its calls.
		defer context.AfterFunc(t.open, e.cancel)()
		defer e.cancel() // Its dial may still be in progress, if it has used another connection.
	}
	response, replies := e.send()
	t.mu.Lock()
	defer t.mu.Unlock()
	e.ended = true
	e.timer.Stop()
	if e.isKept {
		e.queue.node.kept--
	} else {
		e.queue.exchanges--
	}
	e.updateHealth(replies)
	if response != nil && !e.isAccepted && e.attempts[0].call.Path == Acquire {
		t.seekLeader(e.queue.node, response)
	}
	e.callers.Add(1) // Until all replies are delivered.
	defer e.callers.Done()
	if e.isBatch && e.queue.priority != priorityRenewal {
		t.waking.Store(&e.callers)
	}
	now := clock.Mono()
	retries := map[time.Duration][]*attempt{} // By their least delay.
	for i, a := range e.attempts {
		if !a.detach() {
			continue
		}
		reply := &replies[i]
		reply.received = now
		reply.Sent = e.sent
		if least, retry := a.call.receive(a, reply); retry {
			retries[least] = append(retries[least], a.call.next(reply))
		}
	}
	for least, attempts := range retries {
		t.retry(attempts, least)
	}
	if e.queue.hasBacklog() {
		e.queue.startSender()
	}
}

// updateHealth marks the node as slow if every reply of the request blames it, and as responsive
// otherwise.
func (e *exchange) updateHealth(replies []Reply) {
	t, n := e.queue.t, e.queue.node
	failed := true
	for i := range replies {
		failed = failed && replies[i].blamesNode()
	}
	switch {
	case n.isRemoved:
		t.tasks.Go(n.pool.CloseIdleConnections)
	case replies[0].awaitsToken(): // The node got no request.
	case replies[0].repeat == batchRefused:
		e.queue.singlesUntil = clock.Mono() + singlesFor
	case !failed:
		if e.isLate {
			n.needsNewConn.Store(false) // The connection was only slow.
		}
		t.markResponsive(n, e.isLate)
	case e.ctx.Err() == nil:
		t.markSlow(n)
	}
}

// retry sends attempts again after the delay least, plus a backoff with full jitter. If a batch of
// 200 operations fails and each drew its own delay, the node would get up to 200 requests. So they
// share one delay, and form a batch again.
func (t *Transport) retry(attempts []*attempt, least time.Duration) {
	var sum time.Duration
	for _, a := range attempts {
		sum += a.call.backoff()
	}
	time.AfterFunc(least+rand.N(sum/time.Duration(len(attempts))), func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, a := range attempts {
			t.dispatch(a)
		}
	})
}

// waitLateAt returns the time at which a waiting request is late, unless a heartbeat arrives first.
//
// A node starts the window when the request arrives, so after a retry its heartbeats can continue
// beyond the end of the caller's wait. The request is therefore late one hedge delay after that
// end, even if it has heartbeats.
func (e *exchange) waitLateAt(now time.Duration) time.Duration {
	c := e.attempts[0].call
	limit := c.hedgeDelay() // The lock may be free, and the node may hang.
	if doublings := c.hedges - max(1, len(c.t.nodes)-1); e.isAccepted {
		limit = heartbeatTimeout + rand.N(heartbeatJitter)
	} else if doublings >= 0 {
		limit = min(bufferedTimeoutFirst<<min(doublings, 2), bufferedTimeoutMax)
	}
	return min(now+limit, max(e.sent.Mono, c.waitsUntil)+c.hedgeDelay())
}

// onHeartbeat handles the head of a 202 or a heartbeat, which shows that the node has the acquire
// in the lock's queue. The call continues with only this request, and forgets its earlier failures.
// The caller does not hold the mutex.
func (e *exchange) onHeartbeat() {
	t, a := e.queue.t, e.attempts[0]
	t.mu.Lock()
	defer t.mu.Unlock()
	if e.ctx.Err() != nil {
		return
	}
	c, now := a.call, clock.Mono()
	c.queuedUntil = now + positionKept
	// In two cases a newer request must stay open. If this heartbeat is for the previous part of a
	// long wait, the request for the next part has yet to be queued. If the wait has run out, the
	// newer request fetches the final answer.
	if a.part == c.part && now < c.waitsUntil {
		c.leaveOrigin(e.queue.node)
		c.newest, c.last, c.hedges = a, e.queue.node, 0
		c.uncertain, c.failure, c.failedAt, c.refusedVersion = true, nil, nil, 0
		for _, other := range slices.Clone(c.open) {
			if other != a {
				other.abandon()
			}
		}
		if c.part.endsWithin(renewBefore) && now-e.sent.Mono >= time.Second {
			t.dispatch(c.next(nil))
		}
	}
	e.isLate, e.lateAt = false, e.waitLateAt(now)
	e.timer.Reset(e.lateAt - now)
}

// heartbeats is a writer that gets the body of a waiting acquire as it arrives.
type heartbeats struct{ exchange *exchange }

func (h heartbeats) Write(data []byte) (int, error) {
	if len(bytes.TrimSpace(data)) == 0 {
		h.exchange.onHeartbeat()
	}
	return len(data), nil
}

// send sends the request, and returns the response or nil, and a reply for each attempt. It
// reads only fields that do not change, and so needs no mutex.
func (e *exchange) send() (*http.Response, []Reply) {
	config, endpoint := &e.queue.t.config, e.queue.node.endpoint.url
	retried := slices.IndexFunc(e.attempts, func(a *attempt) bool { return a.reason != nil })
	if retried >= 0 && config.OnRetry != nil {
		config.OnRetry(e.attempts[retried].call.ctx, endpoint, e.attempts[retried].reason)
	}
	apiKey := config.APIKey.Get()
	if provider := e.queue.t.provider; provider != nil {
		token, err := provider.get()
		if err != nil {
			return nil, slices.Repeat([]Reply{{Code: unauthorized, Message: "there is no token", Cause: err}}, len(e.attempts))
		}
		apiKey, e.tokenVersion = token.value, token.version
	}
	certificate := e.queue.node.refreshCertificate(config.Certificate)
	response, body, err := e.roundTrip(apiKey)
	replies := e.parse(response, body, err)
	isUnauthorized := func(r Reply) bool { return r.Status == http.StatusUnauthorized }
	hasNewKey := e.tokenVersion == 0 && slices.ContainsFunc(replies, isUnauthorized) &&
		config.APIKey.Reload() != apiKey
	hasNewCertificate := certificate != nil && replies[0].untrusted() && config.Certificate.Reload() != certificate
	for i := range replies {
		replies[i].redact(apiKey)
		replies[i].Async = e.attempts[i].prefersAsync
		if hasNewCertificate || hasNewKey && isUnauthorized(replies[i]) {
			replies[i].repeat = keyChanged
		}
	}
	return response, replies
}

func (e *exchange) parse(response *http.Response, body []byte, err error) []Reply {
	isDeferred := err == nil && response.StatusCode == http.StatusAccepted && e.prefersAsync()
	if err == nil && e.isBatch && (response.StatusCode == http.StatusOK || isDeferred) {
		if replies := decodeBatch(body, len(e.attempts)); replies != nil {
			return replies
		}
	}
	if err == nil && !isDeferred && isCutOff(response, body) {
		err = errors.New("the response was cut off")
	}
	whole, endpoint := unanswered, e.queue.node.endpoint.url
	if err == nil {
		seconds, _ := strconv.Atoi(response.Header.Get("Retry-After"))
		status := response.StatusCode
		if isDeferred {
			status = deferredStatus(body)
		}
		whole = parseReply(status, body, seconds)
		if e.isBatch {
			whole = batchFailure(endpoint, whole)
		}
	} else if e.ctx.Err() == nil {
		whole = unreachable(endpoint, err)
	}
	return slices.Repeat([]Reply{whole}, len(e.attempts))
}

// isCutOff returns true if a success has only the start of its JSON. A proxy that loses its node may
// end the body as if it were complete.
func isCutOff(response *http.Response, body []byte) bool {
	if response.StatusCode/100 != 2 || response.StatusCode == http.StatusNoContent {
		return false
	}
	if body = bytes.TrimSpace(body); len(body) == 0 {
		return response.ContentLength < 0
	}
	return (body[0] == '{' || body[0] == '[') && !json.Valid(body)
}

func (e *exchange) newRequest(apiKey string) (*http.Request, error) {
	t, first := e.queue.t, e.attempts[0]
	header := http.Header{}
	set := func(name, value string) {
		if value != "" {
			header[name] = []string{value}
		}
	}
	set("User-Agent", t.config.UserAgent)
	set("Accept-Encoding", "identity") // Without the header, a proxy may choose any encoding.
	set("Traceparent", first.call.traceParent)
	set("Evermind-Cluster", t.cluster.name())
	if apiKey != "" {
		set("Authorization", "Bearer "+apiKey)
	}
	if e.prefersAsync() {
		set("Prefer", respondAsync)
	}
	method, path, body := http.MethodGet, first.call.Path, first.part.body
	if e.isBatch {
		path, body = "/v1/batch", encodeBatch(e.attempts)
	} else {
		set("Evermind-Client", first.client)
		set("Evermind-Operation", first.operation)
	}
	if body != nil {
		method = http.MethodPost
		set("Content-Type", "application/json")
	}
	ctx := context.WithValue(e.ctx, exchangeKey{}, e)
	ctx = context.WithValue(ctx, nodeKey{}, e.queue.node)
	if e.queue.priority == priorityRenewal {
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: e.connected})
	}
	request, err := http.NewRequestWithContext(ctx, method, e.queue.node.endpoint.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header = header
	return request, nil
}

// roundTrip bypasses [http.Client], which would follow redirects. [http.Transport] repeats a POST
// only if none of it was written, provided that it has no Idempotency-Key header.
func (e *exchange) roundTrip(apiKey string) (*http.Response, []byte, error) {
	request, err := e.newRequest(apiKey)
	if err != nil {
		return nil, nil, err
	}
	n := e.queue.node
	if n.needsNewConn.Swap(false) {
		n.pool.CloseIdleConnections()
	}
	response, err := e.queue.t.sender.RoundTrip(request)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	source := io.LimitReader(response.Body, responseMax+1)
	if e.reportAcceptance(response) && e.isWait() {
		e.onHeartbeat()
		source = io.TeeReader(source, heartbeats{e})
	}
	var body bytes.Buffer
	body.Grow(int(min(max(response.ContentLength, 0), responseMax)) + bytes.MinRead)
	if _, err := body.ReadFrom(source); err != nil {
		return nil, nil, err
	}
	if body.Len() > responseMax {
		return nil, nil, errors.New("the response is larger than 16 MiB")
	}
	// If the cluster was restored while this request was open, the old cluster may still answer it.
	// Its grant could have a lower fencing token than grants of the successor, so the response is
	// discarded.
	if !e.queue.t.cluster.verify(response) && response.StatusCode != http.StatusMisdirectedRequest {
		return nil, nil, errors.New("the response is from another cluster")
	}
	return response, body.Bytes(), nil
}

// prefersAsync returns true if the request has the header "Prefer: respond-async". A waiting
// acquire sends it to get heartbeats, and a release to get an acceptance before the commit.
func (e *exchange) prefersAsync() bool {
	return e.isWait() || slices.ContainsFunc(e.attempts, func(a *attempt) bool { return a.prefersAsync })
}

// reportAcceptance returns true if the head of a response is an acceptance: a 202 whose outcome
// follows in the body. It then notifies the releases that asked for an acceptance, so that their
// callers can return. The calls themselves continue until the body arrives. The caller does not
// hold the mutex.
func (e *exchange) reportAcceptance(response *http.Response) bool {
	t := e.queue.t
	if response.StatusCode != http.StatusAccepted || response.Header.Get("Preference-Applied") != respondAsync ||
		!t.cluster.verify(response) {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	e.isAccepted = true
	for _, a := range e.attempts {
		if a.prefersAsync && !a.call.ended {
			close(a.call.Accepted)
		}
	}
	return true
}

// deferredStatus returns the status that belongs to the body of a 202. If the body does not tell, the
// outcome is unknown.
func deferredStatus(body []byte) int {
	var outcome struct {
		Acquired, Released bool
		Status             int
	}
	err := json.Unmarshal(body, &outcome)
	switch {
	case err == nil && (outcome.Acquired || outcome.Released):
		return http.StatusOK
	case err == nil && outcome.Status >= 400:
		return outcome.Status
	}
	return http.StatusGatewayTimeout
}
