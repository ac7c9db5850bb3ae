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

// exchange sends the request, and returns the response or nil, and a reply for each attempt. It
// reads only fields that do not change, and so needs no mutex.
func (f *flight) exchange() (*http.Response, []Reply) {
	config, endpoint := &f.lane.t.config, f.lane.node.endpoint.url
	retried := slices.IndexFunc(f.attempts, func(a *attempt) bool { return a.reason != nil })
	if retried >= 0 && config.OnRetry != nil {
		config.OnRetry(f.attempts[retried].call.ctx, endpoint, f.attempts[retried].reason)
	}
	apiKey := config.APIKey.Get()
	if provider := f.lane.t.provider; provider != nil {
		token, err := provider.get()
		if err != nil {
			return nil, slices.Repeat([]Reply{{Code: unauthorized, Message: "there is no token", Cause: err}}, len(f.attempts))
		}
		apiKey, f.tokenVersion = token.value, token.version
	}
	response, body, err := f.roundTrip(apiKey)
	replies := f.parse(response, body, err)
	isUnauthorized := func(r Reply) bool { return r.Status == http.StatusUnauthorized }
	hasNewKey := f.tokenVersion == 0 && slices.ContainsFunc(replies, isUnauthorized) &&
		config.APIKey.Reload() != apiKey
	for i := range replies {
		replies[i].redact(apiKey)
		replies[i].Async = f.attempts[i].prefersAsync
		if hasNewKey && isUnauthorized(replies[i]) {
			replies[i].repeat = keyChanged
		}
	}
	return response, replies
}

func (f *flight) parse(response *http.Response, body []byte, err error) []Reply {
	isDeferred := err == nil && response.StatusCode == http.StatusAccepted && f.prefersAsync()
	if err == nil && f.isBatch && (response.StatusCode == http.StatusOK || isDeferred) {
		if replies := decodeBatch(body, len(f.attempts)); replies != nil {
			return replies
		}
	}
	if err == nil && !isDeferred && isCutOff(response, body) {
		err = errors.New("the response was cut off")
	}
	whole, endpoint := unanswered, f.lane.node.endpoint.url
	if err == nil {
		seconds, _ := strconv.Atoi(response.Header.Get("Retry-After"))
		status := response.StatusCode
		if isDeferred {
			status = deferredStatus(body)
		}
		whole = parseReply(status, body, seconds)
		if f.isBatch {
			whole = batchFailure(endpoint, whole)
		}
	} else if f.ctx.Err() == nil {
		whole = unreachable(endpoint, err)
	}
	return slices.Repeat([]Reply{whole}, len(f.attempts))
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

func (f *flight) newRequest(apiKey string) (*http.Request, error) {
	t, first := f.lane.t, f.attempts[0]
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
	if f.prefersAsync() {
		set("Prefer", respondAsync)
	}
	method, path, body := http.MethodGet, first.call.Path, first.part.body
	if f.isBatch {
		path, body = "/v1/batch", encodeBatch(f.attempts)
	} else {
		set("Evermind-Client", first.client)
		set("Evermind-Operation", first.operation)
	}
	if body != nil {
		method = http.MethodPost
		set("Content-Type", "application/json")
	}
	ctx := context.WithValue(f.ctx, abortKey{}, f.ctx)
	if f.lane.kind == renewals {
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: f.connected})
	}
	request, err := http.NewRequestWithContext(ctx, method, f.lane.node.endpoint.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header = header
	return request, nil
}

// roundTrip bypasses [http.Client], which would follow redirects. [http.Transport] repeats a POST
// only if none of it was written, provided that it has no Idempotency-Key header.
func (f *flight) roundTrip(apiKey string) (*http.Response, []byte, error) {
	request, err := f.newRequest(apiKey)
	if err != nil {
		return nil, nil, err
	}
	n := f.lane.node
	if n.needsNewConn.Swap(false) {
		n.pool.CloseIdleConnections()
	}
	response, err := f.lane.t.roundTripper(n).RoundTrip(request)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	source := io.LimitReader(response.Body, responseMax+1)
	if f.reportAcceptance(response) && f.isWait() {
		f.heard()
		source = io.TeeReader(source, heartbeats{f})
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
	if !f.lane.t.cluster.admit(response) && response.StatusCode != http.StatusMisdirectedRequest {
		return nil, nil, errors.New("the response is from another cluster")
	}
	return response, body.Bytes(), nil
}
