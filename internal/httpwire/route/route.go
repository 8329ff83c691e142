// Package route decides how a server's address is reached: with or without TLS, and directly or through a proxy.
//
// Whatever was given TLS settings or an https address uses plain text only where the user wrote http:// or unix://.
package route

import (
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Given holds the user's settings for a connection.
type Given struct {
	Addresses []string
	TLS       bool // whether there are TLS settings, such as a CA
}

// WantsTLS reports whether the user gave TLS settings or an https address.
func (g Given) WantsTLS() bool { return g.TLS || slices.ContainsFunc(g.Addresses, Encrypted) }

// Complete returns an address that the user wrote, with a scheme.
func (g Given) Complete(address string) string {
	switch address = strings.TrimSpace(address); {
	case strings.Contains(address, "://"):
		return address
	case g.WantsTLS():
		return "https://" + address
	}
	return "http://" + address
}

// Advertised returns an address that a node advertises, with a scheme, and reports whether it may be used. Nodes advertise
// their plain ports without a scheme. A user who wants TLS accepts such a port by listing it, or by listing only
// addresses with http://.
func (g Given) Advertised(address string) (_ string, ok bool) {
	address = Given{}.Complete(address)
	listed, onlyHTTP := false, len(g.Addresses) > 0
	for _, a := range g.Addresses {
		a = g.Complete(a)
		listed, onlyHTTP = listed || a == address, onlyHTTP && scheme(a) == "http"
	}
	return address, Encrypted(address) || !g.WantsTLS() || listed || onlyHTTP
}

// Usable returns those of the advertised addresses that may be used, with a scheme.
func (g Given) Usable(advertised []string) (usable []string) {
	for _, a := range advertised {
		if a, ok := g.Advertised(a); ok {
			usable = append(usable, a)
		}
	}
	return usable
}

// Encrypted reports whether address has a scheme with TLS, such as https, https+unix or etcd+https.
func Encrypted(address string) bool {
	return slices.Contains(strings.Split(scheme(address), "+"), "https")
}

func scheme(address string) string {
	if s, _, ok := strings.Cut(address, "://"); ok {
		return strings.ToLower(strings.TrimSpace(s))
	}
	return ""
}

// The host in the URL of a Unix socket is its path in hexadecimal, then withTLS if it uses TLS, and then socketHost. The
// URL's scheme is always http, because net/http would verify the certificate against that synthetic name.
const withTLS, socketHost = ".tls", ".unix"

// isBaseURL reports whether u is an HTTP or HTTPS URL with a host, and without a path, query or user.
func isBaseURL(u *url.URL) bool {
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	onlyHost := strings.Trim(u.Path, "/") == "" && u.RawQuery == "" && u.User == nil
	return isHTTP && u.Hostname() != "" && onlyHost
}

// URL returns the base URL for an address that the user wrote.
func (g Given) URL(address string) (url.URL, error) {
	full := g.Complete(address)
	if path, ok := strings.CutPrefix(full, "unix://"); ok && path != "" {
		return url.URL{Scheme: "http", Host: hex.EncodeToString([]byte(path)) + socketHost}, nil
	}
	if path, ok := strings.CutPrefix(full, "https+unix://"); ok && path != "" {
		return url.URL{Scheme: "http", Host: hex.EncodeToString([]byte(path)) + withTLS + socketHost}, nil
	}
	u, err := url.Parse(full)
	if err != nil || !isBaseURL(u) {
		return url.URL{}, fmt.Errorf("%q is not a server address: it must be host:port, http(s)://host:port or unix:///path", address)
	}
	if port := u.Port(); port != "" {
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return url.URL{}, fmt.Errorf("%q is not a server address: port %s is not between 1 and 65535", address, port)
		}
	}
	return url.URL{Scheme: u.Scheme, Host: u.Host}, nil
}

// Socket returns the path of the Unix socket that a host from [Given.URL] stands for, or "" for any other host. If secure
// is true, the dialer must perform the TLS handshake.
func Socket(host string) (path string, secure bool) {
	digits, ok := strings.CutSuffix(host, socketHost)
	digits, secure = strings.CutSuffix(digits, withTLS)
	if b, err := hex.DecodeString(digits); ok && err == nil {
		return string(b), secure
	}
	return "", false
}

// Proxy wraps a function such as http.ProxyFromEnvironment, so that requests for a Unix socket never go to a proxy.
func Proxy(choose func(*http.Request) (*url.URL, error)) func(*http.Request) (*url.URL, error) {
	return func(r *http.Request) (*url.URL, error) {
		if path, _ := Socket(r.URL.Hostname()); path != "" {
			return nil, nil
		}
		return choose(r)
	}
}
