package foreign

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

// These are the messages of etcd's JSON gateway. It encodes bytes in base64, and 64-bit numbers as
// strings.
type (
	object = map[string]any

	etcdHeader struct {
		Cluster  uint64 `json:"cluster_id,string"`
		Revision uint64 `json:"revision,string"`
	}
	etcdKV struct {
		Key, Value []byte
		Revision   uint64 `json:"mod_revision,string"`
		Created    uint64 `json:"create_revision,string"`
		Lease      int64  `json:"lease,string"`
	}
	etcdRange struct {
		Header etcdHeader
		KVs    []etcdKV
		More   bool
		// Count is the number of keys in the range, before any limit or filter is applied.
		Count uint64 `json:",string"`
	}
)

func (kv *etcdKV) item() remotecopy.Item {
	return remotecopy.Item{
		Key:            string(kv.Key),
		Value:          kv.Value,
		Size:           uint64(len(kv.Value)),
		Revision:       kv.Revision,
		Locked:         kv.Lease != 0,
		MaybeEphemeral: kv.Lease != 0,
	}
}

var (
	// errEtcdToken means that a new login is needed: etcd's tokens expire after minutes, and with each change of its users.
	errEtcdToken = errors.New("etcd rejects the token that it issued")
	// errEtcdAuthDisabled is etcd's response to a login while authentication is disabled.
	errEtcdAuthDisabled = errors.New("authentication is not enabled in etcd")
)

// call sends a request and decodes the response. It logs in first if it has no token yet, and again
// if the token is rejected.
func (e *etcd) call(ctx context.Context, path string, request, response any) error {
	user, password, _ := strings.Cut(e.link.Credentials.Token, ":")
	if e.token.Load() != nil || user == "" {
		if err := e.post(ctx, path, e.currentToken(), request, response); !errors.Is(err, errEtcdToken) {
			return err
		}
	}
	// Like etcd's own client, continue without a token if authentication is disabled.
	var login struct{ Token string }
	err := e.post(ctx, "/v3/auth/authenticate", "", object{"name": user, "password": password}, &login)
	if err != nil && !errors.Is(err, errEtcdAuthDisabled) {
		return err
	}
	e.token.Store(&login.Token)
	return e.post(ctx, path, login.Token, request, response)
}

func (e *etcd) currentToken() string { return *cmp.Or(e.token.Load(), new(string)) }

// etcdHeaders returns the headers of a request. Without Hasleader, a member that has lost its leader would keep a watch
// open and send nothing.
func etcdHeaders(token string) map[string]string {
	return map[string]string{"Authorization": token, "Grpc-Metadata-Hasleader": "true"}
}

func (e *etcd) post(ctx context.Context, path, token string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	res, err := e.link.Do(ctx, http.MethodPost, path, etcdHeaders(token), body)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return e.responseError(res)
	}
	if err := json.NewDecoder(res.Body).Decode(response); err != nil {
		return e.link.Failed(err)
	}
	return nil
}

// responseError returns the error in a response whose status is not 200. The gateway reports errors of calls in JSON,
// and its own checks, such as that of the client certificate, in plain text.
func (e *etcd) responseError(res *http.Response) error {
	body, _ := io.ReadAll(io.LimitReader(res.Body, 4<<10)) // the status is reported in any case
	var (
		call   struct{ Message string }
		stream struct{ Error struct{ Message string } }
	)
	_, _ = json.Unmarshal(body, &call), json.Unmarshal(body, &stream) // at most one of the two formats matches
	if message := cmp.Or(call.Message, stream.Error.Message); message != "" {
		return e.failure(message)
	}
	if res.StatusCode == http.StatusRequestEntityTooLarge { // from a proxy
		return rejection(res.Status)
	}
	text := strings.Join(strings.Fields(string(body)), " ")
	if res.StatusCode == http.StatusNotFound {
		return e.link.Failed(fmt.Errorf("the response is %s, which does not come from the JSON gateway of etcd 3.4 or later; "+
			"if etcd is started with a configuration file, set enable-grpc-gateway: true there", res.Status))
	}
	if text == "" || !strings.HasPrefix(res.Header.Get("Content-Type"), "text/plain") {
		return e.link.Failed(fmt.Errorf("the response is %s, which does not come from the JSON gateway of etcd 3.4 or later", res.Status))
	}
	return e.link.Failed(fmt.Errorf("%s: %.300s", res.Status, text))
}

// failure classifies an etcd error by its message, as etcd's own client does.
func (e *etcd) failure(message string) error {
	has := func(text string) bool { return strings.Contains(message, text) }
	switch {
	case has("invalid auth token"), has("revision of auth store is old"):
		return errEtcdToken
	case has("user name is empty") && e.token.Load() != nil: // authentication was enabled meanwhile
		return errEtcdToken
	case has("authentication is not enabled"):
		return errEtcdAuthDisabled
	case has("has been compacted"), has("future revision"):
		return command.ErrCompacted.With("at %v: %s", e.link.Endpoint, message)
	case has("authentication failed"), has("user name is empty"):
		return remotecopy.Forbidden("at %v: %s; for etcd, give the token as USER:PASSWORD", e.link.Endpoint, message)
	case has("permission denied"):
		return denied{remotecopy.Forbidden("at %v: %s", e.link.Endpoint, message), rejection(message)}
	case has("too large"), has("larger than max"), has("too many operations"), has("key is not provided"):
		return rejection(message)
	}
	return e.link.Failed(errors.New(message))
}

// denied is a permission error from etcd. It wraps two errors. A read sees command.ErrForbidden,
// and fails. A write sees an error of type rejection, and rejects only the affected keys.
type denied struct {
	error
	rejection rejection
}

func (d denied) Unwrap() []error { return []error{d.error, d.rejection} }
