package client

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"reflect"
	"strconv"

	"github.com/holdfast-db/holdfast/internal/tlsfiles"
)

// TLS describes a client's TLS settings in terms of files. [TLS.Config] converts it to a value for
// [Config].TLS. The zero value trusts the system's root CAs and presents no client certificate.
type TLS struct {
	// CAFile is a PEM file with the CA certificates for verifying servers, and CAPath is a
	// directory of such files. If either is set, the system's root CAs are not used.
	CAFile, CAPath string
	// CertFile and KeyFile are the PEM files of a client certificate and its unencrypted private
	// key, for mTLS. Set both or neither.
	CertFile, KeyFile string
	// ServerName, if not empty, is the name to verify in server certificates instead of the host in
	// the server's address.
	ServerName string
	// Insecure disables the verification of server certificates.
	Insecure bool
}

// Environment returns the TLS settings in Consul's environment variables: CONSUL_CACERT,
// CONSUL_CAPATH, CONSUL_CLIENT_CERT, CONSUL_CLIENT_KEY, CONSUL_TLS_SERVER_NAME and
// CONSUL_HTTP_SSL_VERIFY.
//
// ssl is the value of CONSUL_HTTP_SSL. If it is true, the caller should add "https://" to addresses
// that have no scheme. Environment returns an error if a boolean variable cannot be parsed.
func Environment() (t TLS, ssl bool, err error) {
	t = TLS{
		CAFile: os.Getenv("CONSUL_CACERT"), CAPath: os.Getenv("CONSUL_CAPATH"),
		CertFile: os.Getenv("CONSUL_CLIENT_CERT"), KeyFile: os.Getenv("CONSUL_CLIENT_KEY"),
		ServerName: os.Getenv("CONSUL_TLS_SERVER_NAME"),
	}
	is := func(name string, otherwise bool) bool {
		text := os.Getenv(name)
		if text == "" {
			return otherwise
		}
		v, perr := strconv.ParseBool(text)
		if perr != nil && err == nil {
			err = fmt.Errorf("%s=%q is neither true nor false", name, text)
		}
		return v
	}
	ssl = is("CONSUL_HTTP_SSL", false)
	t.Insecure = !is("CONSUL_HTTP_SSL_VERIFY", true)
	return t, ssl, err
}

// Config loads the files and returns a configuration for [Config].TLS that requires TLS 1.2 or
// later. It returns an error if a file cannot be read or does not contain a usable certificate or
// key.
//
// A [Client] with this configuration, or a clone of it, reads the files again for each new connection. It keeps the
// previous contents while a file is missing or incomplete, or while the key does not match the certificate. If the
// caller changes RootCAs or Certificates, that field stays as it was set. So does all of a configuration in Config.HTTP.
func (t TLS) Config() (*tls.Config, error) {
	if t == (TLS{}) {
		return blankConfig(), nil
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: t.ServerName, InsecureSkipVerify: t.Insecure}
	var err error
	if t.CAFile != "" || t.CAPath != "" {
		if c.RootCAs, err = tlsfiles.LoadCAs(t.CAFile, t.CAPath); err != nil {
			return nil, err
		}
	}
	if (t.CertFile == "") != (t.KeyFile == "") {
		return nil, errors.New("a client certificate needs both a certificate file and a key file")
	}
	if t.CertFile != "" {
		if c.Certificates, err = tlsfiles.LoadCertificate(t.CertFile, t.KeyFile); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// blankConfig returns the configuration of a zero TLS. Programs pass it to New when their optional settings are absent, so
// it does not ask for TLS. The empty list tells it apart from a configuration that a program has built itself.
func blankConfig() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{}}
}

// hasSettings reports whether conf asks for TLS.
func hasSettings(conf *tls.Config) bool {
	return conf != nil && !reflect.DeepEqual(conf.Clone(), blankConfig())
}
