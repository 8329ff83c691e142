package store

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
)

func TestSettings_SurviveAnyTornPageAndNeverComeFromAnOutdatedSpare(t *testing.T) {
	long.Skip(t)
	s, model := openTestState(t, StateConfig{Rescue: true}), map[string]string{}
	read := func(name string) []byte {
		b, err := os.ReadFile(filepath.Join(s.cfg.Dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	var names []string
	for i := range 60 {
		names = append(names, fmt.Sprintf("acl/%02d%s", i, strings.Repeat("-", 100)))
	}
	var outdated []byte
	for round, every := range []int{1, 2, 3} {
		inOneEntry(t, s, func(b *Batch) {
			for i := 0; i < len(names); i += every {
				if round == 2 {
					delete(model, names[i])
					b.Delete(SpaceSettings + names[i])
				} else {
					model[names[i]] = fmt.Sprint("value ", round)
					setKey(t, b, SpaceSettings+names[i], model[names[i]])
				}
			}
		})
		mustFlush(t, s)
		s.renewSpare()
		if round == 0 {
			outdated = read(datadir.StateSpareFile)
		}
	}
	inOneEntry(t, s, func(*Batch) {}) // now the previous transaction has the same settings
	mustFlush(t, s)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	whole, size := read(datadir.StateFile), os.Getpagesize()
	for _, spare := range [][]byte{read(datadir.StateSpareFile), outdated} {
		storetest.Write(t, filepath.Join(s.cfg.Dir, datadir.StateSpareFile), spare)
		for at := 0; at < len(bytes.TrimRight(whole, "\x00")); at += size {
			torn := bytes.Clone(whole)
			clear(torn[at:][:size])
			storetest.Write(t, filepath.Join(s.cfg.Dir, datadir.StateFile), torn)
			opened := openReadOnly(t, s.cfg.Dir)
			v, listed := mustView(t, opened), map[string]string{}
			check := func(read string, matches bool, err error) {
				if mayFail := bytes.Equal(spare, outdated); (err != nil || !matches) && !(mayFail && errors.Is(err, command.ErrCorrupt)) {
					t.Errorf("page %d: %.10s differs from the model (error: %v)", at/size, read, err)
				}
			}
			for _, name := range names {
				value, _, err := v.Setting(name)
				check(name, string(value) == model[name], err)
			}
			calls := 0
			err := v.Settings("acl/", "", func(s command.Setting) bool { calls++; listed[s.Name] = string(s.Value); return true })
			check("Settings", maps.Equal(listed, model) && calls == len(model), err)
			v.Close()
			opened.Close()
		}
	}
}
