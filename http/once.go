package http

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"

	"github.com/holdfast-db/holdfast/command"
)

// idempotent returns c, or, when the request has an idempotency key, the command
// that carries c out once for that key. c must be as the client asked for it, without
// anything that differs from node to node or from try to try: its encoding is what
// tells a repeat from another request. It may be completed afterwards.
func (x *exchange) idempotent(c command.Command) (command.Command, error) {
	keys := x.r.Header[headerIdempotencyKey]
	if len(keys) == 0 {
		return c, nil
	}
	if len(keys) > 1 {
		return nil, badRequest("Invalid Idempotency-Key: it may be given once only")
	}
	key := keys[0]
	if key == "" || len(key) > command.MaxOnceKey || !printable(key) {
		return nil, badRequest("Invalid Idempotency-Key: it must be 1 to " + strconv.Itoa(command.MaxOnceKey) + " printable ASCII characters")
	}
	if scope := x.idempotencyScope(); scope != "" {
		sum := sha256.Sum256([]byte(scope + "\x00" + key))
		key = fmt.Sprintf("%x", sum)
	}
	once := &command.Once{Key: key, Retention: x.s.cfg.OnceRetention, Limit: uint64(x.s.cfg.OnceBytes), Command: c}
	sum := sha256.Sum256(command.Append(nil, c))
	copy(once.Request[:], sum[:])
	return once, nil
}

// idempotencyScope returns the namespace of the request's idempotency key: each token has its own. Older versions only
// separate roots. That is kept until all members are upgraded, so that a retry at an older node is still recognized.
func (x *exchange) idempotencyScope() string {
	if x.guard == nil {
		return ""
	}
	if !x.s.scopesByToken.Load() {
		// If the members cannot be read, the write fails too.
		_, _ = x.s.node.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
			members, err := v.Members()
			if len(members) > 0 && !slices.ContainsFunc(members, func(m command.Member) bool { return m.Level < command.LevelSites }) {
				x.s.scopesByToken.Store(true)
			}
			return err
		})
	}
	if x.s.scopesByToken.Load() {
		return x.guard.who().Accessor
	}
	return x.root()
}

func printable(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}
