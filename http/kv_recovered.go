package http

import (
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// recoveredView is implemented by the views of members, but not by those of edges. Package store describes the methods.
type recoveredView interface {
	Revision() uint64
	Members() ([]command.Member, error)
	Touched(key string) (revision uint64, err error)
	LastRecovery() (revision uint64, at time.Time)
}

// readRecovered calls fn if this node is a member. It checks no permissions.
func (x *Exchange) readRecovered(fn func(recoveredView) error) error {
	_, err := x.s.unguarded.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
		if r, ok := v.(recoveredView); ok {
			return fn(r)
		}
		return nil
	})
	return err
}

// touchedHeader reports a delete or a renewal of key that its history does not show. The client must be allowed to read the key.
func (x *Exchange) touchedHeader(key string) error {
	return x.readRecovered(func(v recoveredView) error {
		revision, err := v.Touched(x.Root() + key)
		x.SetHeader("X-Holdfast-Touched", strconv.FormatUint(revision, 10))
		return err
	})
}
