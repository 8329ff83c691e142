package store

import (
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// Covers reports whether the file speaks for all keys under prefix, so that such a key did not exist
// if the file lacks it.
func (i *SnapshotInfo) Covers(prefix string) bool { return strings.HasPrefix(prefix, i.Prefix) }

// CheckRestore returns a command.ErrArchive if a restore of prefix would delete keys only because
// the file does not cover them, or if the file covers nothing under prefix. count returns the
// number of keys that the cluster has under a prefix.
func (i *SnapshotInfo) CheckRestore(prefix string, count func(prefix string) (uint64, error)) error {
	if i.Covers(prefix) {
		return nil
	}
	if !strings.HasPrefix(i.Prefix, prefix) {
		return i.notCovered(fmt.Sprintf("it says nothing about %q", prefix))
	}
	covered, err := count(i.Prefix)
	if err != nil {
		return err
	}
	all, err := count(prefix)
	if err == nil && all > covered {
		return i.notCovered(fmt.Sprintf("the restore would delete other keys (%d)", all-covered))
	}
	return err
}

// notCovered returns the error for a use of the file that reaches beyond its prefix, and has the
// given consequence.
func (i *SnapshotInfo) notCovered(consequence string) error {
	err := command.ErrArchive.With("it holds only the keys that begin with %q, so %s", i.Prefix, consequence)
	err.Hint = fmt.Sprintf("use a complete snapshot file, or restore only that prefix with holdfast restore --from FILE --prefix %q", i.Prefix)
	return err
}

// CheckPrefixRestore applies SnapshotInfo.CheckRestore to the current state.
func (s *State) CheckPrefixRestore(info *SnapshotInfo, prefix string) error {
	v, err := s.view()
	if err != nil {
		return err
	}
	defer v.Close()
	return info.CheckRestore(prefix, func(prefix string) (uint64, error) {
		keys, _, err := v.TreeSize(prefix)
		return keys, err
	})
}

// checkFullRestore rejects a file of one prefix, unless the cluster has no other keys and no
// settings that the restore would delete. Such a file has no settings.
func (s *State) checkFullRestore(info *SnapshotInfo) error {
	if info.Covers("") {
		return nil
	}
	if err := s.CheckPrefixRestore(info, ""); err != nil {
		return err
	}
	v, err := s.view()
	if err != nil {
		return err
	}
	defer v.Close()
	var lost error
	if err := v.ScanKeys(SpaceSettings, "", func(key string, _ uint64) bool {
		if replacedByRestore(key) && !strings.HasPrefix(key, spaceTokens) {
			lost = info.notCovered(fmt.Sprintf("the restore would delete the setting %q", key[len(SpaceSettings):]))
		}
		return lost == nil
	}); err != nil {
		return err
	}
	return lost
}
