package request

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// connect makes the connections that package node makes for a new cluster.
func connect(n *coretest.Node, l *Layer) {
	n.Callbacks.AdmitWrite = l.Gate.AdmitWrite
	n.Parts.FSM.Observe(l.Writes.PendingWrites.Observe)
	l.Witnesses.WaitOver.Store(true)
}

// errFalse stands for a result whose condition did not hold.
var errFalse = errors.New("the result is false")

// propose proposes c, and returns nil only if it took effect.
func propose(ctx context.Context, l *Layer, c command.Command) error {
	res, err := l.Writes.Propose(ctx, c)
	if err = cmp.Or(err, res.Err); err == nil && !res.OK {
		return errFalse
	}
	return err
}

func set(n *coretest.Node, setting string, v any) {
	n.Apply(&command.SettingPut{Name: setting, Value: bytesutil.MustJSON(v)})
}

// newSession creates a session that belongs to a node, and returns its ID.
func newSession(n *coretest.Node, node string) string {
	id := command.UUID{byte(n.Store.Revision())}.String()
	n.Apply(&command.SessionCreate{Session: command.Session{ID: id, Node: node, TTL: "10s", Behavior: command.BehaviorRelease}})
	return id
}

func acquire(key, session string) *command.Put {
	return &command.Put{Key: key, Mode: command.PutAcquire, Session: session}
}

func once(key string, c command.Command) *command.Once {
	return &command.Once{Key: key, Retention: time.Hour, Limit: 1 << 20, Command: c}
}

// asToken returns the context of a request with one of several tokens.
func asToken(ctx context.Context, token byte) context.Context {
	return provenance.WithAuthor(ctx, &command.Author{Accessor: command.UUID{15: token}})
}

// numbers encodes the numbers of a message between nodes.
func numbers(all ...uint64) (b []byte) {
	for _, v := range all {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return b
}
