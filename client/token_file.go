package client

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/tlsfiles"
)

// tokenFileInterval is the time between two looks at Config.TokenFile. After a failed lookup, it is checkInterval.
const tokenFileInterval = time.Second

// tokenFile holds the token of a client with Config.TokenFile. Requests trigger its checks, so an idle client does nothing.
type tokenFile struct {
	c       *Client
	path    string
	current atomic.Pointer[string]
	due     atomic.Pointer[time.Time] // of the next check
	checked atomic.Bool               // a check has begun

	turn chan struct{} // holds a value during a check
	root *string       // of all tokens so far, or nil while it is unknown; guarded by turn
}

func newTokenFile(c *Client, path string) *tokenFile {
	f := &tokenFile{c: c, path: path, turn: make(chan struct{}, 1)}
	f.current.Store(&c.token)
	f.due.Store(new(time.Now().Add(tokenFileInterval)))
	return f
}

// readSecret returns the text of a file that must not be empty.
func readSecret(path string) (string, error) {
	text, err := tlsfiles.ReadText(path)
	secret := strings.TrimSpace(string(text))
	if err == nil && secret == "" {
		err = fmt.Errorf("%s is empty", path)
	}
	return secret, err
}

// use calls send with the current secret. If that request is denied and may be repeated, use calls send again with
// the file's new secret, if there is one. follows is as in request.
func (f *tokenFile) use(ctx context.Context, follows bool, send func(secret string) (mayRepeat bool, err error)) error {
	// A tracker may make no other request while its token exists, so the client must learn the root prefix now.
	if (follows && !f.checked.Load()) || !time.Now().Before(*f.due.Load()) {
		f.checkInBackground()
	}
	for {
		used := *f.current.Load()
		mayRepeat, err := send(used)
		denial, ok := err.(*Error) // errors.As would also match inside an UnreachableError.
		if !ok || denial.Status != http.StatusForbidden {
			return err
		}

		select {
		case f.turn <- struct{}{}:
		case <-ctx.Done():
			return err
		}
		unusable := f.adopt(ctx)
		<-f.turn

		switch {
		case unusable != nil && denial.Reason == command.ReasonUnknownToken:
			return unusable // It tells whether a retry can help.
		case *f.current.Load() == used || !mayRepeat:
			return err
		}
	}
}

// checkInBackground starts a check, unless one is running. No request waits for it, because a node
// that is cut off takes seconds to reject a token that it does not know.
func (f *tokenFile) checkInBackground() {
	select {
	case f.turn <- struct{}{}:
	default:
		return
	}
	f.checked.Store(true)
	go func() {
		defer func() { <-f.turn }()
		ctx, cancel := context.WithTimeout(context.Background(), f.c.timeout)
		defer cancel()
		pause := tokenFileInterval
		if cmp.Or(f.learnRoot(ctx), f.adopt(ctx)) != nil {
			pause = checkInterval
		}
		f.due.Store(new(time.Now().Add(pause)))
	}()
}

// adopt switches to the secret in the file, if that is new and whole. It returns why such a secret cannot be used.
// The caller must hold the turn.
func (f *tokenFile) adopt(ctx context.Context) error {
	next := tlsfiles.RereadToken(f.path)
	if next == "" || next == *f.current.Load() {
		return nil
	}
	_ = f.learnRoot(ctx) // If the old token is gone already, there is nothing to compare.
	root, err := f.rootOf(ctx, next)
	if err != nil {
		return err
	}
	if f.root != nil && root != *f.root {
		return otherRootError(f.path, root, *f.root)
	}
	f.root = &root
	f.current.Store(&next)
	f.c.shared.setToken(next)
	return nil
}

// learnRoot looks up the root prefix of the current token, unless it is known. The caller must hold the turn.
func (f *tokenFile) learnRoot(ctx context.Context) error {
	if f.root != nil {
		return nil
	}
	root, err := f.rootOf(ctx, *f.current.Load())
	if err == nil {
		f.root = &root
	}
	return err
}

// rootOf asks a node for the root prefix of a token.
func (f *tokenFile) rootOf(ctx context.Context, secret string) (string, error) {
	r := read([]ReadOption{Stale()}).request("/v1/acl/token/self")
	r.token = secret
	t, meta, err := call[Token](ctx, f.c, r)
	t.SecretID = secret
	return expandedRoot(t, cmp.Or(f.c.RootSite(), meta.Site)), err
}
