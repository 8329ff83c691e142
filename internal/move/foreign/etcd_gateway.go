package foreign

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/move"
)

// What etcd's JSON gateway takes and gives: bytes in base64, numbers of 64 bits as strings.
type (
	object = map[string]any

	etcdHeader struct {
		Cluster  uint64 `json:"cluster_id,string"`
		Revision uint64 `json:"revision,string"`
	}
	etcdKV struct {
		Key, Value []byte
		Revision   uint64 `json:"mod_revision,string"`
		Lease      int64  `json:"lease,string"`
	}
	etcdRange struct {
		Header etcdHeader
		KVs    []etcdKV
		More   bool
	}
)

func (kv *etcdKV) item() move.Item {
	return move.Item{Key: string(kv.Key), Value: kv.Value, Size: uint64(len(kv.Value)), Revision: kv.Revision, Held: kv.Lease != 0}
}

// errEtcdToken: etcd's tokens end after minutes, and with each change of its users.
var errEtcdToken = errors.New("etcd does not take its own token")

// call sends a request, and decodes the answer.
func (e *etcd) call(ctx context.Context, path string, request, answer any) error {
	return e.stream(ctx, path, request, func(d *json.Decoder) error { return e.decode(d, answer) })
}

func (e *etcd) decode(d *json.Decoder, into any) error {
	if err := d.Decode(into); err != nil {
		return e.link.Failed(err)
	}
	return nil
}

// stream sends a request, and has use read the answers. It logs in when it has to.
func (e *etcd) stream(ctx context.Context, path string, request any, use func(*json.Decoder) error) error {
	user, password, _ := strings.Cut(e.link.Credentials.Token, ":")
	token, _ := e.token.Load().(string)
	if token != "" || user == "" {
		if err := e.post(ctx, path, token, request, use); !errors.Is(err, errEtcdToken) {
			return err
		}
	}
	var login struct{ Token string }
	if err := e.post(ctx, "/v3/auth/authenticate", "", object{"name": user, "password": password}, func(d *json.Decoder) error {
		return e.decode(d, &login)
	}); err != nil {
		return err
	}
	e.token.Store(login.Token)
	return e.post(ctx, path, login.Token, request, use)
}

func (e *etcd) post(ctx context.Context, path, token string, request any, use func(*json.Decoder) error) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	// A member without a leader would keep a watch open, and say nothing.
	res, err := e.link.Do(ctx, http.MethodPost, path, map[string]string{"Authorization": token, "Grpc-Metadata-Hasleader": "true"}, body)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusOK {
		return use(json.NewDecoder(res.Body))
	}
	var status struct{ Message string }
	if json.NewDecoder(io.LimitReader(res.Body, 4<<10)).Decode(&status) != nil || status.Message == "" {
		status.Message = "it answers " + res.Status + ", and not as the JSON gateway of etcd 3.4 or later would"
	}
	return e.failure(status.Message)
}

// failure names an error by its text, as etcd's own client does.
func (e *etcd) failure(message string) error {
	has := func(text string) bool { return strings.Contains(message, text) }
	switch {
	case has("invalid auth token"), has("revision of auth store is old"):
		return errEtcdToken
	case has("has been compacted"), has("future revision"):
		return command.ErrCompacted.With("at %v: %s", e.link.Endpoint, message)
	case has("authentication failed"), has("user name is empty"):
		return move.Forbidden("at %v: %s; etcd's token is USER:PASSWORD", e.link.Endpoint, message)
	case has("permission denied"):
		return denied{move.Forbidden("at %v: %s", e.link.Endpoint, message), refusal(message)}
	case has("too large"), has("larger than max"), has("too many operations"), has("key is not provided"):
		return refusal(message)
	}
	return e.link.Failed(errors.New(message))
}

// denied is command.ErrForbidden to a read, and to a write the refusal of its keys.
type denied struct {
	error
	refusal refusal
}

func (d denied) Unwrap() []error { return []error{d.error, d.refusal} }
