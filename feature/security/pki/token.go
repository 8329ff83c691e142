package pki

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// tokenPrefix starts every join token, so that people and secret scanners can recognize one.
const tokenPrefix = "hfjoin_"

// JoinToken authorizes a new node to obtain its first certificate. It specifies the node's site and
// role, and lets the node verify that it is talking to the right cluster.
type JoinToken struct {
	// Authority is the fingerprint of the cluster's CA.
	Authority string       `json:"ca"`
	Role      command.Role `json:"role"`
	Site      string       `json:"site"`
	Expires   time.Time    `json:"exp"`
	ID        string       `json:"id"`
	// Issued is zero in tokens of earlier versions.
	Issued time.Time `json:"iat,omitzero"`
	// SingleUse limits the token to one node.
	SingleUse bool `json:"once,omitempty"`
	// Hosts lists host names that the node's certificate may include although another site uses
	// them, such as the name of a shared load balancer.
	Hosts []string `json:"hosts,omitempty"`
}

// Record returns the token in the form that the cluster stores.
func (t JoinToken) Record() command.JoinTokenRecord {
	return command.JoinTokenRecord{ID: t.ID, Site: t.Site, Role: t.Role, Issued: t.Issued, Expires: t.Expires, SingleUse: t.SingleUse, Authority: t.Authority}
}

// NewToken returns the text of a reusable token. It needs only the secret, and no server.
func (l Authorities) NewToken(role command.Role, site string, expires time.Time) (string, error) {
	return l.SignToken(JoinToken{Role: role, Site: site, Expires: expires})
}

// SignToken sets the Authority, ID and Issued fields of t, and returns the token's text.
func (l Authorities) SignToken(t JoinToken) (string, error) {
	if !slices.Contains(roles, t.Role) {
		return "", fmt.Errorf("the role must be voter, learner or edge, not %q", t.Role)
	}
	t.Authority, t.ID, t.Issued, t.Expires = Fingerprint(l[0].Cert), rand.Text()[:10], time.Now().UTC(), t.Expires.UTC().Truncate(time.Second)
	body, err := json.Marshal(t)
	if err != nil {
		return "", err
	}
	text := base64.RawURLEncoding.EncodeToString(body)
	return tokenPrefix + text + "." + l[0].sign(text, t), nil
}

// sign returns the signature of text, which is the encoding of t.
func (a *Authority) sign(text string, t JoinToken) string {
	h := hmac.New(sha256.New, a.token)
	// Earlier versions do not know single-use tokens, and would accept one any number of times.
	// Sign these tokens differently, so that those versions reject them.
	if t.SingleUse {
		h.Write([]byte("single-use:"))
	}
	// Likewise, versions that do not know edges would issue a learner's certificate for any token.
	if t.Role == command.RoleEdge {
		h.Write([]byte("edge:"))
	}
	h.Write([]byte(text))
	return base64.RawURLEncoding.EncodeToString(h.Sum(nil)[:16])
}

var errToken = errors.New("the join token is malformed")

// ParseToken decodes a join token without verifying its signature or expiry.
func ParseToken(text string) (t JoinToken, err error) {
	text, ok := strings.CutPrefix(strings.TrimSpace(text), tokenPrefix)
	encoded, _, dot := strings.Cut(text, ".")
	if !ok || !dot {
		return t, errToken
	}
	body, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(body, &t) != nil {
		return t, errToken
	}
	return t, nil
}

// Accept decodes a join token, and verifies that one of the CAs has signed it and that it has not
// expired.
func (l Authorities) Accept(text string, now time.Time) (JoinToken, error) {
	t, err := ParseToken(text)
	if err != nil {
		return t, err
	}
	encoded, signature, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(text), tokenPrefix), ".")
	for _, a := range l {
		if hmac.Equal([]byte(a.sign(encoded, t)), []byte(signature)) {
			if now.After(t.Expires) {
				return t, fmt.Errorf("the join token expired at %s: create a new one with 'holdfast operator join-token'", t.Expires.Format(time.RFC3339))
			}
			return t, nil
		}
	}
	return t, errors.New("the join token was not issued by this cluster")
}
