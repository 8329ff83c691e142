package execcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/localstate"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// savedState is the part of versions that outlasts a restart.
type savedState struct {
	// Owner is the subject of the command that has saved the state.
	Owner string
	// History omits the inherited variables, which may include the token.
	History loop.State[[]string]
}

// statePath returns the file of the named state under dir.
func statePath(dir, name string) string { return filepath.Join(localstate.Dir(dir, name), "state") }

// identity returns a text that commands share only if they give the same keys to the same program under the same names.
func (s *envSource) identity(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, cliutil.LookupTimeout)
	defer cancel()
	f := s.flags
	_, meta, err := s.c.List(ctx, f.prefixes[0], client.Stale(), client.Limit(1))
	if err != nil {
		return "", err
	} else if meta.ClusterID() == "" {
		return "", errors.New("the node does not name its cluster")
	}
	root, err := origin.TokenRoot(ctx, s.c)
	if token, loginErr := s.c.Secret(ctx); token == "" && loginErr == nil && errors.Is(err, command.ErrForbidden) {
		root, err = "/", nil
	}
	place := []string{meta.ClusterID(), root, cmp.Or(s.c.RootSite(), meta.Site)}
	return fmt.Sprintf("%q %q %q %q %v", place, s.line[0], f.prefixes, f.namePrefix, f.keepCase), err
}

// load locks and reads the state.
func (v *versions) load(ctx context.Context, source *envSource) error {
	identity, err := source.identity(ctx)
	if err != nil {
		err = fmt.Errorf("cannot tell which saved variables belong to these keys: %w", err)
	} else {
		for _, dir := range localstate.Parents(v.hooks.StateDir) {
			failure := v.open(dir, identity)
			if failure == nil {
				return nil
			}
			err = cmp.Or(err, failure)
		}
		err = cmp.Or(err, problem.New("set --state-dir", "there is no home directory"))
	}
	return fmt.Errorf("a restart would lose the last good variables: %w", err)
}

// open takes one of the numbered states of an identity, so that several instances can run side by side. It prefers
// one that the same command line has saved, and then any that is free. A new one starts as a copy of its neighbor.
func (v *versions) open(dir, identity string) error {
	name := func(n int) string { return fmt.Sprint(identity, " ", n) }
	for n := 0; ; n++ {
		var found savedState
		if localstate.Read(statePath(dir, name(n)), &found) != nil || found.Owner == "" { // An error recurs below if it matters.
			break
		}
		v.State = found.History
		if found.Owner == v.owner && v.take(dir, name(n)) == nil {
			return nil
		}
	}
	for n := 0; ; n++ {
		if err := v.take(dir, name(n)); !errors.Is(err, localstate.ErrInUse) {
			return err
		}
	}
}

// take locks the named state, adopts its history if it has one, and makes sure that it can be written.
func (v *versions) take(dir, name string) error {
	var found savedState
	store, err := localstate.Open(statePath(dir, name), &found)
	if err != nil {
		return err
	}
	if found.Owner != "" {
		v.State = found.History
	}
	if err := store.Save(savedState{v.owner, v.State}); err != nil {
		store.Close()
		return err
	}
	v.store = store
	return nil
}

// Save stores the state, unless that is kept only in memory.
func (v *versions) Save() error {
	if v.store == nil {
		return nil
	}
	return v.store.Save(savedState{v.owner, v.State})
}
