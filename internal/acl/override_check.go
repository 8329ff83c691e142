package acl

import (
	"crypto/sha256"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// This file holds the requests that Overrides sends, and the leader's responses.

// overridable lists the prefixes of the settings that decide what a token may do.
var overridable = []string{command.SettingACLMode, spacePolicies, spaceRoles, spaceNames, command.SettingsOfSiteLabels, spaceTokens}

func isOverridable(name string) bool {
	return slices.ContainsFunc(overridable, func(space string) bool { return strings.HasPrefix(name, space) })
}

// anonymousSetting names the setting of the anonymous token, which exists only once that token has been changed.
var anonymousSetting = spaceTokens + Hash(AnonymousSecret)

// isFetchedOnUse reports whether a member that lacks the setting asks for it when a request needs it.
func isFetchedOnUse(name string) bool {
	return command.IsSettingOfOneToken(name) && name != anonymousSetting
}

// These constants limit a response, so that it does not time out on a slow link or a long history.
const (
	bytesPerCheck   = 16 << 10
	changesPerCheck = 100_000
)

// position identifies a state of the cluster. Its JSON is short, because it is all that an idle member exchanges.
type position struct {
	Epoch    uint64 `json:"e,omitempty"`
	Revision uint64 `json:"r,omitempty"`
}

func positionOf(v command.View) position { return position{v.Cluster().Epoch, v.Revision()} }

func (p position) isAfter(q position) bool {
	return p.Epoch > q.Epoch || (p.Epoch == q.Epoch && p.Revision > q.Revision)
}

// TokenCheck is a member's request to the leader. Unless it has a token or ranges, it asks for the
// settings that have changed after its position.
type TokenCheck struct {
	position
	// Token asks for the token whose secret has this hash, with its roles, policies and certificate names.
	Token string `json:"token,omitempty"`
	// Ranges asks for a comparison. The position is then that of the member's state.
	Ranges []settingRange `json:"ranges,omitempty"`
}

// settingRange describes the settings that a member has under Space, after After and up to Last. An
// empty bound is open. The leader compares each setting if Each is set, and otherwise only Digest.
type settingRange struct {
	Space  string            `json:"space"`
	After  string            `json:"after,omitempty"`
	Last   string            `json:"last,omitempty"`
	Digest []byte            `json:"digest,omitempty"`
	Each   map[string][]byte `json:"each,omitzero"` // the digests of the values, by name
}

func digestOf(b []byte) []byte {
	sum := sha256.Sum256(b)
	return sum[:16]
}

// TokenChanges is the leader's response to a TokenCheck. Its position is that of the leader's state.
type TokenChanges struct {
	position
	// Settings holds current settings. One that has been deleted has only its name.
	Settings []command.Setting `json:"settings,omitempty"`
	// Until, if not 0, is the revision after which the member must ask for further changes.
	Until uint64 `json:"until,omitempty"`
	// Gap is set if the leader's history does not reach back to the requested position.
	Gap bool `json:"gap,omitempty"`
	// Differing lists the indexes of the requested ranges whose Digest is not the leader's.
	Differing []int `json:"differing,omitempty"`
}

// History calls fn, in order, for each change after the given revision, until fn returns false. setting
// is empty for a change of anything else.
type History func(after uint64, fn func(revision uint64, setting string) bool) error

// Respond serves the request from the leader's view v and the history of that view.
func (c TokenCheck) Respond(v command.View, history History) (changes TokenChanges, err error) {
	changes.position = positionOf(v)
	switch {
	case c.Token != "":
		err = changes.addToken(v, c.Token)
	case len(c.Ranges) > 0:
		for i := 0; i < len(c.Ranges) && err == nil; i++ {
			err = changes.compare(v, c, i)
		}
	case c.Epoch != changes.Epoch || c.Revision < max(v.Restored(), v.Advanced()):
		changes.Gap = true
	default:
		err = changes.addChanges(v, history, c.Revision)
	}
	return changes, err
}

// readSetting returns a copy of a setting, which has only its name if the setting does not exist.
func readSetting(r Records, name string) (command.Setting, error) {
	found := command.Setting{Name: name}
	err := r.Settings(name, "", func(s command.Setting) bool {
		if s.Name == name {
			found, found.Name, found.Value = s, name, slices.Clone(s.Value)
		}
		return false
	})
	return found, err
}

func exists(s command.Setting) bool { return s.ModifyRevision > 0 }

// add adds the current version of a setting, and returns its size.
func (t *TokenChanges) add(r Records, name string) (size int, err error) {
	s, err := readSetting(r, name)
	t.Settings = append(t.Settings, s)
	return len(s.Name) + len(s.Value), err
}

// addToken adds a token and the settings that it refers to, or nothing if it does not exist.
func (t *TokenChanges) addToken(r Records, hash string) error {
	token, err := TokenBySecret(r, hash)
	if errors.Is(err, ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	policies, err := policiesOf(r, token)
	if err != nil {
		return err
	}
	settings := slices.Concat(
		under(spacePolicies, policies),
		under(spaceRoles, token.Roles),
		under(spaceNames, token.Certificates),
		[]string{spaceTokens + hash},
	)
	for _, name := range settings {
		if _, err := t.add(r, name); err != nil {
			return err
		}
	}
	return nil
}

// addChanges adds the settings that have changed after a revision. It stops between two revisions
// when the response is full.
func (t *TokenChanges) addChanges(r Records, history History, after uint64) (err error) {
	added, size, seen := map[string]bool{}, 0, 0
	t.Gap = history(after, func(revision uint64, name string) bool {
		if revision > after && (size >= bytesPerCheck || seen >= changesPerCheck) {
			t.Until = after
			return false
		}
		after, seen = revision, seen+1
		if isOverridable(name) && !added[name] {
			name = strings.Clone(name)
			var n int
			n, err = t.add(r, name)
			added[name], size = true, size+n
		}
		return err == nil
	}) != nil
	return err
}

// compare compares the range with the given index. It ignores the tokens that the member does not know of.
func (t *TokenChanges) compare(r Records, c TokenCheck, index int) error {
	theirs, ours := c.Ranges[index], map[string][]byte{}
	if !isOverridable(theirs.Space) {
		return nil // the caller may no longer be a member, and must not read other settings
	}
	err := r.Settings(theirs.Space, theirs.After, func(s command.Setting) bool {
		if theirs.Last != "" && s.Name > theirs.Last {
			return false
		}
		if !isFetchedOnUse(s.Name) || theirs.Each[s.Name] != nil || (theirs.Each == nil && s.CreateRevision <= c.Revision) {
			ours[strings.Clone(s.Name)] = digestOf(s.Value)
		}
		return true
	})
	if theirs.Each == nil {
		if !slices.Equal(theirs.Digest, digestOf(bytesutil.MustJSON(ours))) {
			t.Differing = append(t.Differing, index)
		}
		return err
	}
	all := maps.Clone(ours)
	maps.Copy(all, theirs.Each)
	for name := range all {
		if err == nil && isOverridable(name) && !slices.Equal(ours[name], theirs.Each[name]) {
			_, err = t.add(r, name)
		}
	}
	return err
}
