package evermindtest

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"testing"
)

// ForceRelease releases a held lock by force and opens it at once, or fails the test. Use it to test
// how a program handles a lost lock: the holder notices the loss at its next renewal. The key must
// include the holder's prefix.
func (s *Server) ForceRelease(tb testing.TB, key string) {
	tb.Helper()
	holder, err := s.Client(tb).Get(context.Background(), key)
	if err != nil {
		tb.Fatal(err)
	}
	// The API key of "evermind dev" lacks this permission.
	var created struct{ APIKey string }
	s.call(tb, http.MethodPost, "/api-key", "", map[string]any{"licenceKey": s.LicenceKey, "permissions": []string{"force"}}, &created)
	path := fmt.Sprintf("/v1/locks?key=%s&fencingToken=%d&immediate=true", url.QueryEscape(key), holder.Token)
	s.call(tb, http.MethodDelete, path, created.APIKey, map[string]any{"reason": "test"}, &struct{}{})
}

func (s *Server) call(tb testing.TB, method, path, apiKey string, body, result any) {
	tb.Helper()
	encoded, _ := json.Marshal(body)
	request, err := http.NewRequest(method, s.Config.Endpoints[0]+path, bytes.NewReader(encoded))
	if err != nil {
		tb.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/json")
	if apiKey != "" {
		request.Header.Set("Authorization", "Bearer "+apiKey)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	pem, _ := os.ReadFile(s.Config.CAFile) // There is no file without TLS.
	config.RootCAs.AppendCertsFromPEM(pem)
	client := http.Client{Timeout: startMax, Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		tb.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode >= 300 || json.NewDecoder(response.Body).Decode(result) != nil {
		tb.Fatalf("evermindtest: %s %s returned %s", method, path, response.Status)
	}
}
