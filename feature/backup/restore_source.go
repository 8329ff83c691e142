package backup

import (
	"bufio"
	"cmp"
	"context"
	"hash/maphash"
	"io"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

var keySeed = maphash.MakeSeed()

// Source holds the facts about a snapshot file from which the effects of its restore follow.
type Source struct {
	snapfile.Info
	Settings SettingValues

	prefix      string
	keys        []uint64 // hashes of the names under prefix
	held        []string
	everLocked  bool
	requiresTLS bool
	mode        command.ACLMode
}

// ReadSource reads a whole snapshot file.
func ReadSource(file io.Reader) (_ *Source, err error) {
	s := &Source{Settings: SettingValues{}}
	s.Info, err = snapfile.Replay(bufio.NewReaderSize(file, 64<<10), s.observer())
	return s, err
}

// observer returns the function that must see each record of the file.
func (s *Source) observer() func(*command.Change) error {
	observeKey := snapfile.Under(&s.prefix, func(c *command.Change) error {
		key := c.Record.Key
		s.keys = append(s.keys, maphash.String(keySeed, key))
		s.everLocked = s.everLocked || c.Record.LockIndex > 0 || strings.HasSuffix(key, command.SemaphoreSuffix)
		if c.Record.Session != "" {
			s.held = append(s.held, strings.Clone(key))
			// The file does not name the session of an ephemeral key, so Record.Semaphore would miss it.
			if i := strings.LastIndexByte(key, '/'); i >= 0 && command.IsContenderKey(key) {
				s.held = append(s.held, key[:i]+command.SemaphoreSuffix)
			}
		}
		return nil
	})
	return func(c *command.Change) error {
		s.Settings.Apply(c)
		snapfile.NoteACLMode(&c.Record, &s.mode)
		if c.Record.Key == store.SpaceSettings+command.SettingTLS {
			s.requiresTLS = string(c.Record.Value) == command.TLSRequired
		}
		return observeKey(c)
	}
}

// Held returns the locks and semaphores that are held in the file.
func (s *Source) Held() []string {
	held := slices.Clone(s.held)
	for _, l := range s.Locks.Holders {
		if strings.HasPrefix(string(l.Key), s.prefix) {
			held = append(held, l.Name())
		}
	}
	slices.Sort(held)
	return slices.Compact(held)
}

// WriteOutline copies a snapshot file without the values of its keys. A dry run finds the same effects in the
// copy, so the values need not be uploaded twice.
func WriteOutline(ctx context.Context, w io.Writer, file io.Reader) error {
	var info snapfile.Info
	dropValue := snapfile.Under(new(""), func(c *command.Change) error { c.Record.Value = nil; return nil })
	return snapfile.Write(ctx, w, &info, disk.Scratch{}, func(fn func(*command.Change) error) (err error) {
		info, err = snapfile.Replay(bufio.NewReaderSize(file, 64<<10), func(c *command.Change) error { return cmp.Or(dropValue(c), fn(c)) })
		return err
	})
}
