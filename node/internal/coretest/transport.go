package coretest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// ErrUnreachable is the error of a request for which the test has scripted no response.
var ErrUnreachable = errors.New("the peer is unreachable")

// Handler responds to a request for the node with the ID or address to.
type Handler = func(ctx context.Context, to string, req []byte) ([]byte, error)

// Transport is a scripted core.Transport, which opens no connection. Its methods without a comment
// implement that interface.
type Transport struct {
	core.Transport // nil, for the methods that only hashicorp/raft calls

	Links      Map[string, nodestatus.Link]
	Progress   Map[string, peerproto.Replication] // a member without an entry has the whole log
	RoundTrips Map[string, time.Duration]
	Hellos     Map[string, command.Hello]            // by address
	Watchers   Map[string, func(peerproto.Liveness)] // filled by Watch, for the test to call
	Probes     Value[[]peerproto.LinkProbe]
	Competitor Value[command.Rival]

	OnTimeoutNow Value[func(id string) error]
	OnFetch      Value[Handler] // returns a whole state transfer

	handlers Map[uint8, Handler]
	history  Value[[]event]
}

// event is a request, or a call of the transport's method with the given name.
type event struct {
	method   uint8
	name, to string
}

// Handle sets the handler for the requests with a method.
func (tr *Transport) Handle(method uint8, h Handler) { tr.handlers.Set(method, h) }

// Respond sets a fixed response for a method: an error, bytes, or any other value as JSON.
func (tr *Transport) Respond(method uint8, response any) {
	tr.Handle(method, func(context.Context, string, []byte) ([]byte, error) {
		switch r := response.(type) {
		case error:
			return nil, r
		case []byte:
			return r, nil
		}
		return json.Marshal(response)
	})
}

// Sent returns the receivers of all requests with a method, in order.
func (tr *Transport) Sent(method uint8) []string { return tr.receivers(method, "") }

// Did returns the peers for which a method of the transport, such as "Disconnect", was called.
func (tr *Transport) Did(name string) []string { return tr.receivers(0, name) }

func (tr *Transport) receivers(method uint8, name string) (to []string) {
	for _, e := range tr.history.Get() {
		if e.method == method && e.name == name {
			to = append(to, e.to)
		}
	}
	return to
}

func (tr *Transport) record(e event) {
	tr.history.update(func(h []event) []event { return append(h, e) })
}
func (tr *Transport) did(name, to string) { tr.record(event{name: name, to: to}) }

func (tr *Transport) Call(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	tr.record(event{method: method, to: to})
	if h := tr.handlers.Get(method); h != nil {
		return h(ctx, to, req)
	}
	return nil, ErrUnreachable
}

func (tr *Transport) CallAddr(ctx context.Context, addr string, method uint8, req []byte) ([]byte, error) {
	return tr.Call(ctx, addr, method, req)
}

func (tr *Transport) CallNewestEpoch(ctx context.Context, addr string, method uint8, req []byte) ([]byte, error) {
	return tr.Call(ctx, addr, method, req)
}

func (tr *Transport) Ask(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	return tr.Call(ctx, to, method, req)
}

func (tr *Transport) FetchTransfer(ctx context.Context, to string, req []byte) (io.ReadCloser, error) {
	tr.did("Fetch", to)
	h := tr.OnFetch.Get()
	if h == nil {
		return nil, ErrUnreachable
	}
	b, err := h(ctx, to, req)
	return io.NopCloser(bytes.NewReader(b)), err
}

func (tr *Transport) FetchTransferAddr(ctx context.Context, addr string, req []byte) (io.ReadCloser, error) {
	return tr.FetchTransfer(ctx, addr, req)
}

func (tr *Transport) Identify(_ context.Context, addr string) (command.Hello, error) {
	if h := tr.Hellos.Get(addr); h.ID != "" {
		return h, nil
	}
	return command.Hello{}, ErrUnreachable
}

func (tr *Transport) CompetingHome() (command.Rival, bool) {
	r := tr.Competitor.Get()
	return r, !reflect.ValueOf(r).IsZero()
}

func (tr *Transport) Watch(ctx context.Context, id string, _ time.Duration, tell func(peerproto.Liveness)) {
	tr.Watchers.Set(id, tell)
	<-ctx.Done()
}

func (tr *Transport) AwaitReplicated(ctx context.Context, id string, term, index uint64) error {
	for {
		if p, scripted := tr.Progress.All()[id]; !scripted || (p.Term == term && p.Index >= index) {
			return nil
		}
		if err := core.AwaitRetry(ctx); err != nil {
			return err
		}
	}
}

func (tr *Transport) TimeoutNow(id raft.ServerID, _ raft.ServerAddress, _ *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse) error {
	tr.did("TimeoutNow", string(id))
	if fn := tr.OnTimeoutNow.Get(); fn != nil {
		return fn(string(id))
	}
	return ErrUnreachable
}

func (tr *Transport) Announce(_ context.Context, id string) error {
	tr.did("Announce", id)
	return nil
}

func (tr *Transport) InjectTimeoutNow(context.Context) error {
	tr.did("InjectTimeoutNow", "")
	return nil
}

func (tr *Transport) InjectTerm(_ context.Context, voter string, _ uint64) error {
	tr.did("InjectTerm", voter)
	return nil
}

func (tr *Transport) Link(id string) nodestatus.Link              { return tr.Links.Get(id) }
func (tr *Transport) Replication(id string) peerproto.Replication { return tr.Progress.Get(id) }
func (tr *Transport) RoundTrip(id string) time.Duration           { return tr.RoundTrips.Get(id) }
func (tr *Transport) LinkProbes() []peerproto.LinkProbe           { return slices.Clone(tr.Probes.Get()) }
func (tr *Transport) Original(command.Hello) string               { return "" }

func (tr *Transport) Hurry(id string)                     { tr.did("Hurry", id) }
func (tr *Transport) Learn(id, _ string)                  { tr.did("Learn", id) }
func (tr *Transport) Disconnect(id string)                { tr.did("Disconnect", id) }
func (tr *Transport) AnnounceCommit(_, _ uint64)          {}
func (tr *Transport) InjectHeartbeat(id string, _ uint64) { tr.did("InjectHeartbeat", id) }
func (tr *Transport) CloseStreams()                       { tr.did("CloseStreams", "") }
func (tr *Transport) CloseStreamsTo(id string)            { tr.did("CloseStreamsTo", id) }

func (*Transport) KeepQuiet(string, time.Duration) bool        { return false }
func (*Transport) ForgetOriginals()                            {}
func (*Transport) Prune(func(string) bool)                     {}
func (*Transport) MonitorLinks(_, _ []string, _ time.Duration) {}
func (*Transport) SetLeading(bool)                             {}
