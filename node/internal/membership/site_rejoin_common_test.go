package membership

import (
	"context"
	"encoding/binary"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// forkedMember has the zero lineage up to revision 90, and no history before oldest.
type forkedMember struct {
	core.Caller
	oldest uint64
}

func (m forkedMember) CallAddr(_ context.Context, _ string, _ uint8, req []byte) ([]byte, error) {
	var l command.Lineage
	if revision := binary.BigEndian.Uint64(req); revision < m.oldest {
		return nil, command.ErrCompacted
	} else if revision > 90 {
		l[0] = 1
	}
	return l[:], nil
}

func TestLastCommon_SearchesPastUnavailableLineages(t *testing.T) {
	for _, c := range []struct{ oldest, corrupt, want uint64 }{
		{want: 90}, {oldest: 80, want: 90}, {oldest: 95}, {corrupt: 50, want: 90}, {corrupt: 91, want: 90}, {corrupt: 90, want: 89},
	} {
		got, err := LastCommon(t.Context(), forkedMember{oldest: c.oldest}, "", epochs.Fork{Revision: 100}, 100, func(revision uint64) (l command.Lineage, err error) {
			if revision == c.corrupt {
				err = command.ErrCorrupt
			}
			return l, err
		})
		if got != c.want || err != nil {
			t.Errorf("%+v: got %d, %v", c, got, err)
		}
	}
}
