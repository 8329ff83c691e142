package edgedb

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

func TestOpen_KeepsALargeCatalogIfAnyPageIsTorn(t *testing.T) {
	settings := map[string]string{"acl/policy/p": strings.Repeat("p", maxSpareCatalog), "acl/role/r": "role", "sites/policy/s": "site"}
	r := openWithManyTokens(t, settings)
	added, revoked := command.SettingsOfSecrets+"added", command.SettingsOfSecrets+"revoked"
	for _, d := range []CatalogDiff{
		{Put: []Entry{jsonEntry(EntryOfSetting+added, 1), jsonEntry(EntryOfSetting+revoked, 2)}},
		{Delete: []string{EntryOfSetting + revoked}},
	} {
		u := next(r, "l", "later")
		u.Catalog = d
		must(t, r.Apply(u))
	}
	settings[added], settings[revoked] = "1", ""
	settings["acl/policy/absent"], settings["sites/labels/absent"], settings[command.SettingAnonymousToken] = "", "", ""
	whole, size, dir := readFile(t, r.path(replicaName))[:r.Stats().FileBytes], os.Getpagesize(), crashed(t, r)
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
			if got == "" || err != nil {
				t.Fatalf("page %d: token %d is lost, with error %v and damage %v", at/size, i, err, opened.Corruptions())
			}
		}
		must(t, opened.Close())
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
		if got, err := readSetting(t, open(t, dir), "acl/policy/p"); (current && got != "denies") || (!current && !errors.Is(err, command.ErrCorrupt)) {
			t.Errorf("the file is current: %v; the policy is %q, with error %v", current, got, err)
		}
	}
}

func TestOpen_KeepsThePoliciesButRevivesNoTokenIfTheSettingsFileLacksItsEnd(t *testing.T) {
	token := command.SettingsOfSecrets + "revoked"
	r := openWithManyTokens(t, map[string]string{"acl/policy/p": "denies", token: "valid"})
	u := next(r)
	u.Catalog.Delete = []string{EntryOfSetting + token}
	must(t, r.Apply(u))
	dir, file := crashed(t, r), readFile(t, r.path(settingsName))
	storetest.Write(t, filepath.Join(dir, settingsName), file[:r.settings.size-5])
	corruptText(t, filepath.Join(dir, replicaName), "denies")
	r = open(t, dir)
	for name, want := range map[string]string{"acl/policy/p": "denies", token: ""} {
		if got, err := readSetting(t, r, name); got != want {
			t.Errorf("%s is %q, with error %v", name, got, err)
		}
	}
}

func TestApply_KeepsTheSettingsFileCurrentWithoutMoreSpace(t *testing.T) {
	r := openWithManyTokens(t, nil)
	length := len(readFile(t, r.path(settingsName)))
	compactions := 0
	for i := range 30 {
		before, u := r.settings.size, next(r)
		u.Catalog.Put = []Entry{jsonEntry(EntryOfSession+"new", strings.Repeat("x", length/40+i))}
		must(t, r.Apply(u))
		if r.settings.size < before {
			compactions++
		} else if compactions == 0 && len(readFile(t, r.path(settingsName))) != length {
			t.Fatalf("change %d has made the file longer", i)
		}
		if readSettings(r.path(settingsName)).catalog.Digest() != r.State().Catalog.Digest() {
			t.Fatalf("the file lacks change %d", i)
		}
	}
	if compactions != 1 {
		t.Errorf("the log was compacted %d times, want once", compactions)
	}
}

func TestOpen_KeepsTheOldTokensIfTheSettingsFileHadNoRoomForNewOnes(t *testing.T) {
	old, revoked := command.SettingsOfSecrets+"old", command.SettingsOfSecrets+"revoked"
	r := openWithManyTokens(t, map[string]string{old: "valid", revoked: "valid"})
	u := next(r)
	u.Catalog = CatalogDiff{Delete: []string{EntryOfSetting + revoked}, Put: []Entry{
		{Name: EntryOfSetting + old + "-successor", Value: bytes.Repeat([]byte("valid"), 100), CreateRevision: 1000},
	}}
	must(t, r.Apply(u))
	room := r.settings.size
	u = next(r)
	u.Catalog.Put = []Entry{jsonEntry(EntryOfSetting+"acl/policy/p", strings.Repeat("p", 300))}
	must(t, r.Apply(u))
	part, p, dir := partThatFits(r.State().Catalog, room), spareOf(r.current.Load(), 0), crashed(t, r)
	p.copied = part.Digest()
	storetest.Write(t, filepath.Join(dir, settingsName), encodeSettings(part))
	storetest.Write(t, filepath.Join(dir, spareName), p.encode())
	corruptText(t, filepath.Join(dir, replicaName), "valid")
	r = open(t, dir)
	for name, want := range map[string]string{old: "valid", revoked: ""} {
		if got, err := readSetting(t, r, name); got != want {
			t.Errorf("%s is %q, with error %v", name, got, err)
		}
	}
}
