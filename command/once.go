package command

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Once makes a command idempotent. It applies the command and stores the result under an
// idempotency key. If a result for the key is already stored, it returns that result and changes
// nothing. The result is ErrKeyReused if the key was used for a different request.
type Once struct {
	// Key is the idempotency key that the client chose, 1 to MaxOnceKey bytes long.
	Key string
	// Request is a hash of the client's whole request.
	Request [16]byte
	// Retention is how long the result is stored, in cluster time. Limit is the maximum size in
	// bytes of all stored results; once it is reached, the command fails with ErrOnceFull. Both are
	// part of the command so that all nodes make the same decision.
	Retention time.Duration
	Limit     uint64
	Command   Command // must not be another Once
}

// DefaultOnceBytes is the default of Once.Limit.
const DefaultOnceBytes = 64 << 20

// MaxOnceKey is the maximum length of an idempotency key in bytes.
const MaxOnceKey = MaxSettingName

// Kind implements Command.
func (*Once) Kind() Kind { return KindOnce }

func (c *Once) append(b []byte) []byte {
	b = bytesutil.AppendText(b, c.Key)
	b = append(b, c.Request[:]...)
	b = binary.AppendUvarint(b, uint64(c.Retention))
	b = binary.AppendUvarint(b, c.Limit)
	return Append(b, c.Command)
}

func decodeOnce(body *reader) (*Once, error) {
	c := &Once{Key: body.string()}
	if len(body.Left) < len(c.Request) {
		body.Fail("a hash")
	} else {
		copy(c.Request[:], body.Left)
		body.Left = body.Left[len(c.Request):]
	}
	c.Retention, c.Limit = time.Duration(body.Uvarint()), body.Uvarint()
	if body.Err() != nil {
		return nil, body.Err()
	}
	if len(body.Left) > 0 && (Kind(body.Left[0]) == KindOnce || Kind(body.Left[0]) == KindDryRun) {
		return nil, fmt.Errorf("a command with an idempotency key contains another such command")
	}
	var err error
	c.Command, body.Left, err = Decode(body.Left)
	return c, err
}

// Purge deletes some of the stored results and lock-delays that have expired. Otherwise only later ones displace them.
type Purge struct{}

// Kind implements Command.
func (*Purge) Kind() Kind { return KindPurge }

func (*Purge) append(b []byte) []byte { return b }
