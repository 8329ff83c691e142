package http

import (
	"cmp"
	"fmt"
	"net"
	nethttp "net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// CheckSource returns the reason, or nil, for which a request may come from a web page that must not use this address.
// onLoopback says that the client has connected to a loopback address.
func (access *Access) CheckSource(r *nethttp.Request, onLoopback bool) *Problem {
	return cmp.Or(access.checkHost(r, onLoopback), access.checkOrigin(r))
}

// checkSource is CheckSource for a node. That accepts any name if it serves no keys without a token, and over TLS, where the
// browser has already checked the name against the certificate.
func (x *Exchange) checkSource(access *Access) *Problem {
	r := x.Request
	if x.s.ACLMode() == command.ACLDeny || r.Context().Value(tlsConnKey{}) != nil {
		return access.checkOrigin(r)
	}
	return access.CheckSource(r, arrivedOnLoopback(r))
}

// checkHost prevents DNS rebinding, in which a web page's own name comes to resolve to this host, so that the browser lets
// the page read the responses. On a network address, programs may use any name, because they could just as well use the address.
func (access *Access) checkHost(r *nethttp.Request, onLoopback bool) *Problem {
	host := (&url.URL{Host: r.Host}).Hostname()
	if r.Host == "" || access.knows(host) || (!onLoopback && !isFromBrowser(r)) {
		return nil
	}
	return errUnknownHost(host)
}

// knows reports whether host is an IP address or a name of this node.
func (access *Access) knows(host string) bool {
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	isHost := func(name string) bool { return strings.EqualFold(strings.TrimSuffix(name, "."), host) }
	loopback := host == "localhost" || strings.HasSuffix(host, ".localhost")
	if loopback || slices.ContainsFunc(access.Names, isHost) || slices.ContainsFunc(access.OwnNames, isHost) {
		return true
	}
	_, err := netip.ParseAddr(host)
	return err == nil
}

func errUnknownHost(host string) *Problem {
	p := Forbidden(fmt.Sprintf("%.253q is not a known host name of this node", host),
		"use an IP address, or add the name to --http-names of the node or of holdfast proxy")
	p.local, p.HintInText = true, true
	return p
}

// arrivedOnLoopback reports whether the client has connected to a loopback address.
func arrivedOnLoopback(r *nethttp.Request) bool {
	conn, ok := r.Context().Value(connectionKey{}).(*countedConn)
	if !ok {
		return false
	}
	address, ok := conn.LocalAddr().(*net.TCPAddr)
	return ok && address.IP.IsLoopback()
}

// isFromBrowser reports whether a browser may have sent r. A page can change Accept-Language, but cannot remove it.
func isFromBrowser(r *nethttp.Request) bool {
	has := func(name string) bool { return r.Header[name] != nil }
	if has("Sec-Fetch-Mode") && !has("Sec-Fetch-Site") {
		return false // fetch in Node.js; a browser sends both or neither, and a page can set neither
	}
	return has("Accept-Language") || has("Origin") || has("Referer") || has("Sec-Fetch-Site")
}

// checkOrigin rejects writes from web pages other than this node's web UI. Any page can make a
// browser send requests to the hosts that its user can reach, but the browser names the page in the
// Origin header. The page must have the same origin as the API. To prevent DNS rebinding, its host
// must also be an IP address or a known name of this node.
func (access *Access) checkOrigin(r *nethttp.Request) *Problem {
	origin := r.Header["Origin"]
	if len(origin) == 0 || r.Method == nethttp.MethodGet || r.Method == nethttp.MethodOptions {
		return nil
	}
	page, err := url.Parse(origin[0])
	if err != nil || page.Host == "" || !access.sameOrigin(r, strings.ToLower(page.Host)) {
		return Forbidden(fmt.Sprintf("cross-origin writes from %s are not allowed", origin[0]),
			"use the node's own web UI; a reverse proxy must serve it over HTTPS, or pass the Host header unchanged (in nginx: proxy_set_header Host $http_host)")
	}
	if !access.knows(page.Hostname()) {
		return errUnknownHost(page.Hostname())
	}
	return nil
}

// sameOrigin reports whether the browser sent r to page, which is the host and port in its Origin
// header. The Host header alone cannot tell, because a proxy may have rewritten it.
func (access *Access) sameOrigin(r *nethttp.Request, page string) bool {
	host := strings.ToLower(r.Host)
	if host == page {
		return true
	}
	// Pages cannot set this header, but browsers omit it over plain HTTP.
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" {
		return site == "same-origin"
	}
	// A configured name stands only for its default port, because others may serve other applications.
	peer, _ := access.addressOf(r.RemoteAddr)
	toOtherPort := strings.HasPrefix(host, page+":")
	return within(access.Proxies, peer) && slices.Contains(access.Names, page) && !toOtherPort
}
