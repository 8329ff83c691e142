package subset

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
)

// openWithManyTokens returns a replica with the given settings, whose catalog does not fit in the spare file.
func openWithManyTokens(t *testing.T, settings map[string]string) *Replica {
	r := openHolding(t, t.TempDir(), "")
	u := next(r, "k", "v")
	u.Catalog.Put = []Entry{jsonEntry(EntryCluster, ClusterInfo{})}
	for i := range 64 {
		value := strings.Repeat("x", maxSpareCatalog/64)
		u.Catalog.Put = append(u.Catalog.Put, jsonEntry(fmt.Sprintf("%s%s%02x", EntryOfSetting, command.SettingsOfSecrets, 4*i), value),
			jsonEntry(fmt.Sprint(EntryOfSession, i), value))
	}
	for name, value := range settings {
		u.Catalog.Put = append(u.Catalog.Put, Entry{Name: EntryOfSetting + name, Value: []byte(value)})
	}
	must(t, r.Apply(u))
	return r
}

func readSetting(t *testing.T, r *Replica, name string) (string, error) {
	v, err := r.View()
	must(t, err)
	defer v.Close()
	value, _, err := v.Setting(name)
	return string(value), err
}

func TestOpen_KeepsTheCommonEntriesOfALargeCatalogIfAnyPageIsTorn(t *testing.T) {
	settings := map[string]string{"acl/policy/p": strings.Repeat("p", maxSpareCatalog), "acl/role/r": "role", "sites/policy/s": "site"}
	r := openWithManyTokens(t, settings)
	must(t, r.Apply(next(r, "l", "later")))
	settings["acl/policy/absent"], settings["sites/labels/absent"], settings[command.SettingAnonymousToken] = "", "", ""
	whole, size, dir := readFile(t, r.path(replicaName))[:r.Stats().FileBytes], os.Getpagesize(), crashed(t, r)
	lostTokens := false
	for at := 0; at < len(bytes.TrimRight(whole, "\x00")); at += size {
		file := bytes.Clone(whole)
		clear(file[at:][:size])
		storetest.Write(t, filepath.Join(dir, replicaName), file)
		opened := open(t, dir)
		for name, want := range settings {
			if got, err := readSetting(t, opened, name); got != want || err != nil {
				t.Errorf("page %d: %s is %.20q, with error %v", at/size, name, got, err)
			}
		}
		for i := range 64 {
			got, err := readSetting(t, opened, fmt.Sprintf("%s%02x", command.SettingsOfSecrets, 4*i))
			if err == nil && got == "" || err != nil && !strings.Contains(fmt.Sprint(opened.Damaged()), "requests that need them fail") {
				t.Fatalf("page %d: token %d is lost, with error %v and damage %v", at/size, i, err, opened.Damaged())
			}
			lostTokens = lostTokens || err != nil
		}
		must(t, opened.Close())
	}
	if !lostTokens {
		t.Error("the spare file holds the whole catalog")
	}
}

func TestOpen_IgnoresAnOutdatedSettingsFile(t *testing.T) {
	r := openWithManyTokens(t, map[string]string{"acl/policy/p": "allows"})
	outdated := readFile(t, r.path(settingsName))
	u := next(r)
	u.Catalog.Put = []Entry{{Name: EntryOfSetting + "acl/policy/p", Value: []byte("denies")}}
	must(t, r.Apply(u))
	for _, current := range []bool{true, false} {
		dir := crashed(t, r)
		corruptText(t, filepath.Join(dir, replicaName), "denies")
		if !current {
			storetest.Write(t, filepath.Join(dir, settingsName), outdated)
		}
		if got, err := readSetting(t, open(t, dir), "acl/policy/p"); current && got != "denies" || !current && !errors.Is(err, command.ErrDamaged) {
			t.Errorf("the file is current: %v; the policy is %q, with error %v", current, got, err)
		}
	}
}

func TestApply_WritesNoSettingsFileForATokenOrASession(t *testing.T) {
	r := openWithManyTokens(t, nil)
	must(t, os.Remove(r.path(settingsName)))
	u := next(r)
	u.Catalog.Put = []Entry{jsonEntry(EntryOfSession+"new", "")}
	for _, prefix := range []string{command.SettingsOfSecrets, command.SettingsOfAccessors, command.SettingsOfExpiries, command.SettingsOfLoginTokens, command.SettingsOfUses} {
		u.Catalog.Put = append(u.Catalog.Put, jsonEntry(EntryOfSetting+prefix+"new", ""))
	}
	must(t, r.Apply(u))
	_, err := os.Stat(r.path(settingsName))
	wantError(t, err, os.ErrNotExist)
}
