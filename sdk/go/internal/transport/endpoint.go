package transport

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"evermind.sh/evermind/internal/clock"
)

// The most addresses of a name, the longest look-up, and the least time between two look-ups.
const addressesMax, lookupMax, lookupInterval = 16, 15 * time.Second, time.Second

// LookUp resolves a name. Only tests change it.
var LookUp = func(ctx context.Context, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

// proxyFor returns the outbound proxy of a request. Only tests change it.
var proxyFor = http.ProxyFromEnvironment

// endpoint is a configured URL.
type endpoint struct {
	url, host  string
	isName     bool     // The transport resolves the host, and has a node for each address.
	proxy      *url.URL // Nil for direct connections. A proxy resolves the host itself.
	nextLookup time.Duration
}

func (t *Transport) addEndpoints(texts []string) error {
	for i, text := range texts {
		u, err := url.Parse(strings.TrimSpace(text))
		if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" ||
			u.User != nil || strings.ContainsAny(text, "?#") {
			// The text may contain a password.
			return fmt.Errorf("endpoint %d must look like http://host:port or https://host:port", i+1)
		}
		e := &endpoint{url: strings.TrimRight(u.String(), "/"), host: u.Hostname()}
		if e.proxy, err = outboundProxy(u); err != nil {
			return err
		}
		_, err = netip.ParseAddr(e.host)
		e.isName = err != nil && e.proxy == nil
		t.nodes = append(t.nodes, t.newNode(e, netip.Addr{}))
	}
	// Random, so that clients with the same list neither start at one node, nor fail over to one node.
	rand.Shuffle(len(t.nodes), func(i, j int) { t.nodes[i], t.nodes[j] = t.nodes[j], t.nodes[i] })
	t.current = t.nodes[0]
	t.watched = t.current
	return nil
}

// outboundProxy returns the proxy for an endpoint, or nil. Its error never quotes the password.
func outboundProxy(u *url.URL) (*url.URL, error) {
	// net/http exempts localhost only in lower case.
	proxy, err := proxyFor(&http.Request{URL: &url.URL{Scheme: u.Scheme, Host: strings.ToLower(u.Host)}})
	// A slash in a password ends the authority, and net/http then takes an earlier part for the host.
	if err != nil || proxy != nil && strings.Contains(proxy.Opaque+proxy.Path+proxy.RawQuery+proxy.Fragment, "@") {
		return nil, errors.New("HTTP_PROXY or HTTPS_PROXY is not a valid URL; hint: percent-encode a password, such as %2F for /")
	}
	return proxy, nil
}

// resolve looks up a name in the background. Calls use the previous nodes meanwhile, and after a
// failure.
func (t *Transport) resolve(e *endpoint) {
	if !e.isName || clock.Mono() < e.nextLookup {
		return
	}
	e.nextLookup = clock.Never
	t.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(t.open, lookupMax)
		defer cancel()
		addresses, err := LookUp(ctx, e.host)
		t.mu.Lock()
		defer t.mu.Unlock()
		e.nextLookup = clock.Mono() + lookupInterval
		if err == nil && len(addresses) > 0 {
			t.setAddresses(e, addresses)
		}
	})
}

// firstOf returns the index of an endpoint's first node.
func (t *Transport) firstOf(e *endpoint) int {
	return slices.IndexFunc(t.nodes, func(n *node) bool { return n.endpoint == e })
}

// setAddresses replaces the nodes of an endpoint, at its place in the random order. A node whose address
// remains keeps its state.
func (t *Transport) setAddresses(e *endpoint, addresses []netip.Addr) {
	var nodes, added, removed []*node
	used := map[netip.Addr]bool{}
	for _, n := range t.nodes {
		switch {
		case n.endpoint != e:
			nodes = append(nodes, n)
		case slices.Contains(addresses, n.address):
			nodes, used[n.address] = append(nodes, n), true
		default:
			removed, n.isRemoved = append(removed, n), true
		}
	}
	// A random order spreads clients over the nodes, and mixes IPv4 with IPv6.
	for _, i := range rand.Perm(len(addresses)) {
		if address := addresses[i]; !used[address] && len(used) < addressesMax {
			added, used[address] = append(added, t.newNode(e, address)), true
		}
	}
	place := t.firstOf(e)
	t.nodes = slices.Insert(nodes, place, added...)
	first := t.nodes[place]
	if t.current.isRemoved {
		t.current = first
	}
	if t.watched.isRemoved {
		t.watched = first
	}
	for _, n := range removed {
		n.reroute()
		t.tasks.Go(n.pool.CloseIdleConnections)
	}
}
