package client

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
)

// Any web server answers requests, maybe with status 200. Each call knows what a node of Holdfast
// answers to it, and takes all else for the answer of a stranger: nothing was done, and the next
// server is asked.

// foreignError is the error of an answer that no node gives: what says it in some words.
func foreignError(s server, res *http.Response, what string) error {
	e := &Error{
		Address: s.address, Status: res.StatusCode, foreign: true,
		Message: "another web server: " + res.Status,
		Hint:    "name the address of a node's API",
	}
	switch {
	case strings.Contains(what, "HTTP request to an HTTPS server"): // a node's port for TLS says so, too
		e.Message, e.Hint = "it speaks TLS", "write https:// before the address"
		if strings.HasPrefix(s.address, "unix://") {
			e.Hint = "write https+" + s.address
		}
	case !strings.HasSuffix(res.Status, what):
		e.Message += fmt.Sprintf(", %.80s", what)
	}
	return e
}

// isMisconfigured reports whether err says that no server was reached, and the next try will not find one:
// each is a stranger, speaks no TLS, or has a certificate that is not trusted.
func isMisconfigured(err error) bool {
	var unreachable *UnreachableError
	return errors.As(err, &unreachable) && !slices.ContainsFunc(unreachable.Tries, func(t Try) bool {
		var apiErr *Error
		var certificate *tls.CertificateVerificationError
		return !(errors.As(t.Err, &apiErr) && apiErr.foreign) && !errors.As(t.Err, &certificate) && !errors.Is(t.Err, http.ErrSchemeMismatch)
	})
}

// isUnexpectedJSON reports whether a decoder has found something else than it was to, and not just an end.
func isUnexpectedJSON(err error) bool {
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	return errors.As(err, &syntax) || errors.As(err, &kind)
}

// exactText is an answer that is always the same text.
type exactText string

// plainText receives a response body without decoding.
type plainText string

// decode reads the body of an answer into v: JSON, a word, or for nil nothing. The error says why
// no node can have sent it.
func decode(meta Meta, body []byte, v any) error {
	switch v := v.(type) {
	case nil:
		if len(body) > 0 {
			return fmt.Errorf("%.40q instead of nothing", body)
		}
		return nil
	case *bool:
		if string(body) == "true" {
			*v = true
			return nil
		}
	case *plainText:
		*v = plainText(body)
		return nil
	case exactText:
		if string(bytes.TrimSpace(body)) != string(v) {
			return fmt.Errorf("%.40q instead of %q", body, v)
		}
		return nil
	}
	if entries, ok := v.(*[]entry); ok {
		if e, ok := parseEntry(body); ok {
			*entries = []entry{e}
			return nil
		}
	}
	err := json.Unmarshal(body, v)
	into := reflect.ValueOf(v).Elem()
	if err == nil && into.Kind() == reflect.Struct && into.IsZero() && !meta.fromNode() {
		err = errors.New("no field is known")
	}
	if err != nil {
		into.SetZero() // for the answer of the next server
		return fmt.Errorf("%.40q: %w", body, err)
	}
	return nil
}
