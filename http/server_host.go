package http

import (
	"fmt"
	"net"
	nethttp "net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// checkHost prevents DNS rebinding, in which a web page's own name comes to resolve to this node, so that the browser lets
// the page read the responses. A node that serves keys without a token therefore responds only to its own names.
//
// On a network address, programs may use any name, because they could just as well use the address. Over TLS, the browser
// has already checked the name against the certificate.
func (x *Exchange) checkHost(access *Access) *Problem {
	r := x.Request
	if r.Host == "" || x.s.ACLMode() == command.ACLDeny {
		return nil
	}
	host := (&url.URL{Host: r.Host}).Hostname()
	if access.knows(host) || r.Context().Value(tlsConnKey{}) != nil {
		return nil
	}
	if !arrivedOnLoopback(r) && !isFromBrowser(r) {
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
		"use the node's IP address, or add the name to the node's --http-names")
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
