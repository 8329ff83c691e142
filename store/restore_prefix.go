package store

import (
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/store/snapfile"
)

// CheckPrefixRestore applies snapfile.Info.CheckRestore to the current state.
func (s *State) CheckPrefixRestore(info *snapfile.Info, prefix string) error {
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
func (s *State) checkFullRestore(info *snapfile.Info) error {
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
			lost = info.NotCovered(fmt.Sprintf("the restore would delete the setting %q", key[len(SpaceSettings):]))
		}
		return lost == nil
	}); err != nil {
		return err
	}
	return lost
}
