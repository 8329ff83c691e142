package http

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/httpwire/relay"
)

// idempotent wraps c in a command that is applied at most once for the request's idempotency key.
// It returns c itself if the request has no key.
//
// A retry is recognized by a hash of c, so c must not yet contain anything that differs between
// nodes or attempts. The caller may fill in such fields afterwards.
func (x *Exchange) idempotent(c command.Command) (command.Command, error) {
	keys := x.Request.Header[headerIdempotencyKey]
	if len(keys) == 0 {
		return c, nil
	}
	if len(keys) > 1 {
		return nil, BadRequest("Invalid Idempotency-Key: the header must be given only once")
	}
	key := keys[0]
	if key == "" || len(key) > command.MaxOnceKey || !printable(key) {
		return nil, BadRequest("Invalid Idempotency-Key: it must be 1 to " + strconv.Itoa(command.MaxOnceKey) + " printable ASCII characters")
	}
	key, err := x.storedIdempotencyKey(key, c)
	if err != nil {
		return nil, err
	}
	once := &command.Once{Key: key, Retention: x.s.cfg.OnceRetention, Limit: uint64(x.s.cfg.OnceBytes), Command: c}
	if headerValue(x.Request.Header, relay.HeaderRetention) == relay.Brief {
		once.Retention = relay.BriefRetention
	}
	if x.user.Administrator {
		once.Limit += once.Limit / 8 // even many tokens together cannot lock out an operator
	}
	sum := sha256.Sum256(command.Append(nil, c))
	copy(once.Request[:], sum[:])
	return once, nil
}

// storedIdempotencyKey converts a client's idempotency key to the name under which the result of
// the request is stored. In a cluster with tokens, each token has its own namespace of idempotency
// keys. The name is derived from the token's secret, so that a node without ACLs computes the same
// name. A token that uses {site} at several sites has a namespace at each for its sessions, and for
// all requests if its root differs between the sites. Other writes may be retried at another site.
//
// A result that an earlier version stored under the key and root prefix alone keeps that name. A node that
// cannot read its state returns an error, because a retry under the wrong name would be applied again.
func (x *Exchange) storedIdempotencyKey(key string, c command.Command) (string, error) {
	scoped := func(scope string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(scope+"\x00"+key))) }
	_, isSession := c.(*command.SessionCreate)
	who := x.Identity()
	differsBySite := who != nil && (who.PerSite || (isSession && who.DependsOnSite()))
	if differsBySite && !who.IsForOneSite() {
		return scoped(who.Secret) + idempotencySuffix(x.s.status.Status().Site), nil
	}
	stored, token := key, ""
	if root := x.Root(); root != "" {
		stored = scoped(root)
	}
	if secret := x.Secret(); secret != "" {
		token = acl.Hash(secret)
	} else if x.guard != nil && x.guard.Identity().Accessor != acl.Anonymous { // a client certificate
		token = x.guard.Identity().Accessor
	} else {
		return stored, nil
	}
	keepsOldName := true
	_, err := x.s.unguarded.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (err error) {
		if !x.s.scopesByToken.Load() {
			if first, err := acl.Bootstrapped(v); first == 0 {
				return err
			}
			x.s.scopesByToken.Store(true)
		}
		keepsOldName, err = v.Remembers(stored)
		return err
	})
	if keepsOldName {
		return stored, err
	}
	return scoped(token), err
}

// idempotencySuffix ends the stored idempotency keys that belong to one site.
func idempotencySuffix(site string) string { return "@" + site }

func printable(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' })
}
