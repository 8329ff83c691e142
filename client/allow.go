package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http/httptrace"
	"sync/atomic"
)

// withheldError is the error of an attempt that Config.AllowServer has prevented.
type withheldError struct{ error }

func (e withheldError) Unwrap() error { return e.error }

// checkAllowed returns an error unless r may be sent to s. See Config.AllowServer.
func (c *Client) checkAllowed(ctx context.Context, s server, r *request) error {
	if c.cfg.AllowServer == nil || s.base.Scheme != "https" || s.address == c.seeds[0].address || c.tokenFor(r) == "" {
		return nil
	}
	cert, err := c.certificateOf(ctx, s)
	if err != nil {
		return err
	}
	if err := c.cfg.AllowServer(ctx, cert); err != nil {
		c.endpoint(s).certificate.Store(nil) // AllowServer is asked again only if the server responds
		return withheldError{err}
	}
	return nil
}

// certificateOf returns the certificate of s. The first call learns it from a health check, which carries no token and
// leaves its connection for the next request.
func (c *Client) certificateOf(ctx context.Context, s server) (*x509.Certificate, error) {
	known := &c.endpoint(s).certificate
	if cert := known.Load(); cert != nil {
		return cert, nil
	}
	var seen atomic.Pointer[x509.Certificate]
	trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		if conn, ok := info.Conn.(*tls.Conn); ok {
			seen.Store(conn.ConnectionState().PeerCertificates[0])
		}
	}}
	_, err := c.readHeaders(httptrace.WithClientTrace(ctx, trace), s, getRequest("/healthz"))
	if _, responded := errors.AsType[*Error](err); err != nil && !responded {
		return nil, err
	}
	cert := seen.Load()
	if cert == nil {
		return nil, errors.New("the custom HTTP client does not show the server's certificate")
	}
	known.Store(cert)
	return cert, nil
}
