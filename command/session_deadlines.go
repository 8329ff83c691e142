package command

import (
	"encoding/binary"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// SessionDeadline is the cluster time at which a session expires unless it is renewed.
type SessionDeadline struct {
	ID string
	At Stamp
}

// SetSessionDeadlines stores the deadlines of sessions, so that later leaders keep them instead of
// restarting the TTLs. A deadline of 0 deletes the stored one, which must happen before a renewal is
// acknowledged. Without deadlines, the command only records the cluster time.
type SetSessionDeadlines struct{ Deadlines []SessionDeadline }

// Kind implements Command.
func (*SetSessionDeadlines) Kind() Kind { return KindSetSessionDeadlines }

func (c *SetSessionDeadlines) append(b []byte) []byte {
	for _, d := range c.Deadlines {
		b = bytesutil.AppendText(binary.AppendUvarint(b, uint64(d.At)), d.ID)
	}
	return b
}

func decodeSetSessionDeadlines(body *reader) *SetSessionDeadlines {
	c := &SetSessionDeadlines{}
	for len(body.Left) > 0 {
		c.Deadlines = append(c.Deadlines, SessionDeadline{At: Stamp(body.Uvarint()), ID: body.string()})
	}
	return c
}
