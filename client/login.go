package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/tlsfiles"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Login describes how to exchange a JWT for an ACL token. See [Config].Login and [Client.Login].
type Login struct {
	// AuthMethod is the name of the auth method that verifies the JWT.
	AuthMethod string
	// BearerTokenFile is the file with the JWT. It is read at each login, because platforms such as
	// Kubernetes replace it. Set either this field or BearerToken.
	BearerTokenFile string
	// BearerToken returns the JWT. It is called at each login.
	BearerToken func(context.Context) (string, error)
	// FallbackTokenFile optionally names a file with the secret of a token from the same auth method, such
	// as one that holdfast login --renew maintains. A client with [Config].Login reads it when it has no
	// token and cannot log in within three seconds, as at a site that is cut off. A slow login continues
	// in the background. The client does not use the token once the JWT is rejected.
	// If the first address is down, a login takes its site from this token, even if it has expired.
	FallbackTokenFile string
	// Meta is added to the description of each token.
	Meta map[string]string
}

func (l *Login) check() error {
	if l.AuthMethod == "" || (l.BearerTokenFile == "") == (l.BearerToken == nil) {
		return errors.New("a login needs AuthMethod, and either BearerTokenFile or BearerToken")
	}
	return nil
}

func (l *Login) jwt(ctx context.Context) (string, error) {
	if l.BearerToken != nil {
		return l.BearerToken(ctx)
	}
	return readSecret(l.BearerTokenFile)
}

// Login logs in once and returns the new token, with its secret. It does not change the token that c
// uses; set [Config].Login for that. The error matches ErrForbidden if the JWT is rejected,
// and ErrIssuer if the cluster cannot fetch the keys of its issuer.
func (c *Client) Login(ctx context.Context, l Login) (Token, Meta, error) {
	if err := l.check(); err != nil {
		return Token{}, Meta{}, err
	}
	if l.FallbackTokenFile != "" && c.RootSite() == "" {
		text, _ := tlsfiles.ReadText(l.FallbackTokenFile) // It is missing before the first login.
		if _, site, _ := strings.Cut(strings.TrimSpace(string(text)), "@"); siterules.NamePattern.MatchString(site) {
			c.rootSite.earlier.Store(&site)
		}
	}
	jwt, err := l.jwt(ctx)
	if err != nil {
		return Token{}, Meta{}, fmt.Errorf("read the bearer token: %w", err)
	}
	// A login is safe to repeat, so it is not marked as a write.
	r := request{method: http.MethodPost, path: "/v1/acl/login", contentType: "application/json", isLogin: true, follows: true}
	t, meta, err := callJSON[Token](ctx, c, r, map[string]any{"AuthMethod": l.AuthMethod, "BearerToken": strings.TrimSpace(jwt), "Meta": l.Meta})
	if err == nil && (t.SecretID == "" || t.ExpirationTime == nil) {
		err = fmt.Errorf("%s responded to a login without a token that expires", meta.Address)
	}
	c.rootSite.note(meta.rootSite)
	return t, meta, err
}

// Logout deletes the client's token, which a login must have created. A client with [Config].Login
// logs in again at its next request. It does not delete a token from FallbackTokenFile, which others share.
func (c *Client) Logout(ctx context.Context) (Meta, error) {
	r := request{method: http.MethodPost, path: "/v1/acl/logout", write: true, token: c.currentToken()}
	if c.login != nil {
		if r.token == "" || c.login.isBorrowed(r.token) {
			return Meta{}, nil
		}
		c.login.discard(r.token)
	}
	return c.doMeta(ctx, r, new(bool))
}

// Secret returns the secret of the client's token, or "" if it has none. A client with
// [Config].Login first logs in, unless it has a valid token.
func (c *Client) Secret(ctx context.Context) (string, error) {
	if c.login == nil {
		return c.currentToken(), nil
	}
	return c.login.secret(ctx)
}

// currentToken is like Secret, but never logs in.
func (c *Client) currentToken() string {
	if c.tokenFile != nil {
		return *c.tokenFile.current.Load()
	}
	if c.login == nil {
		return c.token
	}
	c.login.mu.Lock()
	defer c.login.mu.Unlock()
	return c.login.current
}

// tokenFor returns the secret to send with r.
func (c *Client) tokenFor(r *request) string {
	if r.path == "/healthz" || r.path == "/readyz" {
		return "" // Probes need none, and also go to servers that the client does not use.
	}
	if r.token != "" || r.isLogin {
		return r.token
	}
	return c.currentToken()
}

// needsLogin reports whether the token for r is yet to be obtained from Config.Login.
func (c *Client) needsLogin(r *request) bool { return c.login != nil && r.token == "" && !r.isLogin }

// lostToken reports whether err says that a token from Config.Login has expired or was deleted.
// The request then had no effect, and can succeed after another login.
func (c *Client) lostToken(err error) bool {
	e, ok := err.(*Error)
	if !ok || c.login == nil || e.Status != http.StatusForbidden {
		return false
	}
	return e.Reason == command.ReasonUnknownToken
}

// loginPause is the time after a failed login in which no other is tried.
const loginPause = time.Second

// borrowedPause is the time after which a client that has taken a token from FallbackTokenFile tries to log in again.
const borrowedPause = time.Minute

// borrowAfter is how long a client without a token waits for a login before it tries FallbackTokenFile.
const borrowAfter = 3 * time.Second

// loginState holds the token of a client with Config.Login. Requests trigger its renewal, so an idle
// client does nothing.
type loginState struct {
	c   *Client
	how Login
	// rejected is set if the last login was refused. Only the current login uses it.
	rejected bool

	mu               sync.Mutex
	current          string        // guarded by mu, like all that follows
	borrowed         string        // the last secret from FallbackTokenFile
	root             string        // of current, and of all earlier tokens
	renewAt, validTo time.Time     // of current
	err              error         // of the last login
	retryAt          time.Time     // after err
	pending          chan struct{} // closed when the current login ends or a token is borrowed; nil between logins
}

// secret returns a valid secret. It waits for a login only if it has none, so that a slow or failing
// renewal does not delay requests, such as those that keep a session alive.
func (l *loginState) secret(ctx context.Context) (string, error) {
	l.mu.Lock()
	now := time.Now()
	if l.pending == nil && !now.Before(l.renewAt) && !now.Before(l.retryAt) {
		l.pending = make(chan struct{})
		go l.renew()
	}
	current, err, done := l.current, l.err, l.pending
	usable := now.Before(l.validTo)
	l.mu.Unlock()
	switch {
	case usable:
		return current, nil
	case done == nil:
		return "", err
	}
	select {
	case <-done:
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil || time.Now().Before(l.validTo) {
		return l.current, nil
	}
	return "", l.err
}

// renew logs in. It leaves the old token to expire, because requests may still be using it.
func (l *loginState) renew() {
	timeout := l.c.timeout * time.Duration(len(*l.c.servers.Load()))
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	var early sync.WaitGroup
	var borrowedEarly string
	early.Go(func() { borrowedEarly = l.borrowDuringLogin(ctx) })
	t, _, err := l.c.Login(ctx, l.how)
	cancel()
	early.Wait()
	l.rejected = err != nil && (failureOf(err) == final || errors.Is(err, command.ErrForbidden))
	if l.rejected {
		l.discard(borrowedEarly)
	}
	borrows := err != nil && !l.rejected && l.mayBorrow()
	if borrows {
		loginErr := err
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		if t, err = l.borrow(ctx); err != nil { // Wrapping loginErr keeps the callers waiting for a login.
			err = fmt.Errorf("%s cannot be used (%s), and the login failed: %w", l.how.FallbackTokenFile, err.Error(), loginErr)
		}
	}
	l.publish(t, borrows, err, nil)
}

// borrowDuringLogin lets requests use the token in FallbackTokenFile if a login is slow. It returns that
// token's secret, or "" if it has taken none. ctx must end when the login does.
func (l *loginState) borrowDuringLogin(ctx context.Context) string {
	if l.rejected || !retry.Sleep(ctx, borrowAfter) || !l.mayBorrow() {
		return ""
	}
	t, err := l.borrow(ctx)
	if err == nil {
		l.publish(t, true, nil, make(chan struct{}))
	}
	return t.SecretID
}

// publish passes a token or an error to the waiting requests. pending is nil unless the login continues.
func (l *loginState) publish(t Token, borrows bool, err error, pending chan struct{}) {
	t.Root = expandedRoot(t, "")
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if err == nil && l.current != "" && t.Root != l.root {
		err = otherRootError("the login", t.Root, l.root)
	}
	l.err = err
	if err != nil {
		l.retryAt = now.Add(loginPause)
	} else {
		// The lifetime is measured locally, because the clocks of the client and the cluster may differ.
		life := t.ExpirationTime.Sub(t.CreateTime)
		l.current, l.root, l.renewAt, l.validTo = t.SecretID, t.Root, now.Add(life/2), now.Add(life*9/10)
		if borrows { // Its age is unknown, so the node decides when it has expired.
			l.borrowed, l.renewAt = t.SecretID, now.Add(min(life/2, borrowedPause))
		}
		l.c.shared.setToken(t.SecretID)
	}
	close(l.pending)
	l.pending = pending
}

// expandedRoot returns the root prefix of t as an edge reports it. site applies if the secret names none.
func expandedRoot(t Token, site string) string {
	_, named, _ := strings.Cut(t.SecretID, "@")
	if site = cmp.Or(named, site); site == "" || !t.PerSite {
		return t.Root
	}
	return siterules.ExpandSite(t.Root, site)
}

// otherRootError refuses a new token with which watches, caches and locks would silently continue on other keys.
func otherRootError(source, root, previous string) error {
	return &Error{
		Status: http.StatusForbidden, Code: command.ErrForbidden.Code, sentinel: command.ErrForbidden,
		Message: fmt.Sprintf("%s now gives the root prefix %q instead of %q", source, root, previous), Hint: "restart the program to use the new root",
	}
}

// borrow returns the token in FallbackTokenFile, if a node accepts it.
func (l *loginState) borrow(ctx context.Context) (t Token, err error) {
	text, err := tlsfiles.ReadText(l.how.FallbackTokenFile)
	r := read([]ReadOption{Stale(), asTracker}).request("/v1/acl/token/self")
	r.token = strings.TrimSpace(string(text))
	if err == nil && r.token != "" {
		t, _, err = call[Token](ctx, l.c, r)
	}
	if err == nil && (t.AuthMethod != l.how.AuthMethod || t.ExpirationTime == nil) {
		err = fmt.Errorf("it has no token from the auth method %s", l.how.AuthMethod)
	}
	if e, ok := err.(*Error); ok && e.Status == http.StatusForbidden && e.Hint != "" {
		err = fmt.Errorf("%w: %s", err, e.Hint) // It has the token's expiry and the node's time.
	}
	if err != nil {
		return Token{}, err
	}
	t.SecretID = r.token
	return t, nil
}

func (l *loginState) mayBorrow() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.how.FallbackTokenFile != "" && !time.Now().Before(l.validTo)
}

func (l *loginState) isBorrowed(secret string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return secret == l.borrowed
}

// discard makes the next request log in, unless the given secret has already been replaced.
func (l *loginState) discard(secret string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.current == secret {
		l.renewAt, l.validTo = time.Time{}, time.Time{}
	}
}

// failover is like tryServers, but first logs in if the client needs to, and follows Config.TokenFile.
func (c *Client) failover(ctx context.Context, r request, try func(server) (sent bool, err error)) (err error) {
	if c.tokenFile != nil && r.token == "" && !r.isLogin {
		// A request that is not monitored is a bulk transfer, which cannot be repeated.
		return c.tokenFile.use(ctx, r.follows, func(string) (bool, error) { return r.monitored, c.tryServers(ctx, r, try) })
	}
	var secret string
	if c.needsLogin(&r) {
		if secret, err = c.login.secret(ctx); err != nil {
			return err
		}
	}
	if err = c.tryServers(ctx, r, try); c.lostToken(err) {
		c.login.discard(cmp.Or(r.token, secret))
	}
	return err
}

// tryAllLoggedIn is like tryAll, but repeats r if its token is lost. A request that waits at the server
// may outlive several tokens, and continues each time with the rest of its wait.
func (c *Client) tryAllLoggedIn(ctx context.Context, r request, v any) (responseInfo, error) {
	for repeated := false; ; repeated = true {
		began := time.Now()
		a, err := c.tryAll(ctx, r, v)
		waited := time.Since(began)
		if !c.lostToken(err) || (repeated && (r.wait == 0 || waited < minRetryDelay)) {
			return a, err
		}
		q, _ := url.ParseQuery(string(r.query)) // the client has encoded it
		if wait, err := time.ParseDuration(q.Get("wait")); err == nil {
			q.Set("wait", max(wait-waited, time.Millisecond).String())
			r.query = query(q.Encode())
		}
	}
}
