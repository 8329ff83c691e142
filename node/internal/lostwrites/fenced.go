package lostwrites

import (
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// noteFenced updates command.LockPause.Fenced with the report of a former member.
func (rb *Detector) noteFenced(w command.Witness) error {
	_, err := rb.gate.UpdateLockPause(func(v command.View, p *command.LockPause) bool {
		if w.Rejoined {
			return p.SettleFenced(w.Name)
		}
		// A learner sets its writes aside by itself.
		if !isFenced(v, w) || rb.roleOf(w.Name) == command.RoleLearner || !siterules.NamePattern.MatchString(w.Name) || p.FencedIn[w.Name] >= w.Epoch {
			return false
		}
		p.SettleFenced(w.Name)
		p.Fenced = append(p.Fenced[max(len(p.Fenced)+1-maxFenced, 0):], w.Name)
		if p.FencedIn == nil {
			p.FencedIn = map[string]uint64{}
		}
		p.FencedIn[w.Name] = w.Epoch
		if len(p.FencedIn) > maxFenced {
			maps.DeleteFunc(p.FencedIn, func(name string, _ uint64) bool { return !slices.Contains(p.Fenced, name) })
		}
		return true
	})
	return err
}

// roleOf returns the role of the member with the given name, or "" if there is none.
func (rb *Detector) roleOf(name string) command.Role {
	for _, m := range rb.state.Members() {
		if m.Name == name {
			return m.Role
		}
	}
	return ""
}

// FencedNodes implements node.Node.FencedNodes.
func (rb *Detector) FencedNodes() (names []string) {
	if rb.cluster.Tenure() == nil {
		return nil
	}
	v, err := rb.guard.View()
	if err != nil {
		return nil
	}
	defer v.Close()
	pause, _, _ := command.ReadLockPause(v) // the pause reports its own errors
	for _, name := range pause.Fenced {
		switch role := rb.roleOf(name); {
		case pause.FencedIn[name] == 0: // an earlier release has left the name, even if the node has rejoined
		case role == "":
			names = append(names, name)
		case role.MayVote():
			names = append(names, command.FormerNode+name)
		}
	}
	slices.Sort(names)
	return names
}
