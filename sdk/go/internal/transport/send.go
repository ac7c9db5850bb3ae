package transport

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strconv"
)

// The largest response body in bytes. The server's pages and batches have about 1 MiB.
const responseMax = 16 << 20

// send sends the request, and returns the response or nil, and a reply for each attempt. It
// reads only fields that do not change, and so needs no mutex.
func (e *exchange) send() (*http.Response, []Reply) {
	config, endpoint := &e.lane.t.config, e.lane.node.endpoint.url
	retried := slices.IndexFunc(e.attempts, func(a *attempt) bool { return a.reason != nil })
	if retried >= 0 && config.OnRetry != nil {
		config.OnRetry(e.attempts[retried].call.ctx, endpoint, e.attempts[retried].reason)
	}
	apiKey := config.APIKey.Get()
	if provider := e.lane.t.provider; provider != nil {
		token, err := provider.get()
		if err != nil {
			return nil, slices.Repeat([]Reply{{Code: unauthorized, Message: "there is no token", Cause: err}}, len(e.attempts))
		}
		apiKey, e.tokenVersion = token.value, token.version
	}
	certificate := e.lane.node.refreshCertificate(config.Certificate)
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
	whole, endpoint := unanswered, e.lane.node.endpoint.url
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
	t, first := e.lane.t, e.attempts[0]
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
	ctx = context.WithValue(ctx, nodeKey{}, e.lane.node)
	if e.lane.kind == renewals {
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: e.connected})
	}
	request, err := http.NewRequestWithContext(ctx, method, e.lane.node.endpoint.url+path, bytes.NewReader(body))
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
	n := e.lane.node
	if n.needsNewConn.Swap(false) {
		n.pool.CloseIdleConnections()
	}
	response, err := e.lane.t.sender.RoundTrip(request)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	source := io.LimitReader(response.Body, responseMax+1)
	if e.reportAcceptance(response) && e.isWait() {
		e.heard()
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
	// The request was sent before the client moved to its cluster. A grant may have a lower token.
	if !e.lane.t.cluster.admit(response) && response.StatusCode != http.StatusMisdirectedRequest {
		return nil, nil, errors.New("the response is from another cluster")
	}
	return response, body.Bytes(), nil
}
