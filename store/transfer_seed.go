package store

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statecheck"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// deltaRoomFactor is the free space that a delta may need, as a multiple of its size.
const deltaRoomFactor = 4

// Seed writes a read-only state to a new state file in dir, so that a delta can replace a full transfer.
// It verifies the data as Check does, and fails if any of it is corrupt. It returns the value
// for StateConfig.MaxDelta: a larger delta would cost more than a full transfer, or might not fit.
func (s *State) Seed(ctx context.Context, dir string) (maxDelta int64, err error) {
	ver := s.current.Load()
	m, local := ver.meta, ver.file.Local()
	switch {
	case resumableKind(dir) == command.CopyFull:
		return 0, errors.New("a full state transfer has already begun")
	case m.Revision == 0, ver.ahead, ver.file.Rewound, s.Err() != nil, len(s.Corruptions()) > 0:
		return 0, errors.New("the state is incomplete")
	}

	h := &transfer.Header{Revision: m.Revision, Lineage: m.Lineage, Compaction: local, Floor: local.Floor}
	b, err := statefile.NewBuilder(filepath.Join(dir, datadir.StateFile), h, s.cfg.MaxData)
	if err != nil {
		return 0, err
	}
	source := pageSource{origin: ver.file.Origin, out: b, view: func() (*View, error) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		return s.view()
	}}

	b.Start()
	if err = source.history(schema.Position{}, m.Revision); err == nil {
		err = source.pointers("")
	}
	if err = cmp.Or(err, b.Drain()); err == nil && len(s.Corruptions()) > 0 {
		err = command.ErrCorrupt // a read was rescued
	}
	if err == nil {
		err = b.Complete(&transfer.State{Meta: m, Members: ver.members})
	}
	if err != nil {
		b.Discard()
		return 0, err
	}

	if err := b.Close(); err != nil {
		return 0, err
	}
	if err := statecheck.Verify(dir); err != nil {
		return 0, err
	}
	return int64(min(max(m.DataBytes, alwaysDeltaBytes), s.freeSpace()/deltaRoomFactor+1)), nil
}
