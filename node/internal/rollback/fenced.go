package rollback

import (
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// fencedMemory is how long after a promotion the fenced nodes stay listed, because some never rejoin.
const fencedMemory = 7 * 24 * time.Hour

// noteFenced adds w to command.LockPause.Fenced if it is a former member. A learner sets its writes aside by itself.
func (rb *Detector) noteFenced(w command.Witness) error {
	_, err := rb.gate.UpdateLockPause(func(v command.View, p *command.LockPause) bool {
		isMember := slices.ContainsFunc(rb.state.Members(), func(m command.Member) bool { return m.Name == w.Name })
		if isMember || !isFenced(v, w) || !siterules.NamePattern.MatchString(w.Name) || slices.Contains(p.Fenced, w.Name) {
			return false
		}
		p.Fenced = append(p.Fenced[max(len(p.Fenced)+1-maxFenced, 0):], w.Name)
		return true
	})
	return err
}

// FencedNodes implements node.Node.FencedNodes.
func (rb *Detector) FencedNodes() (names []string) {
	clock := rb.cluster.Tenure()
	if clock == nil {
		return nil
	}
	v, err := rb.guard.View()
	if err != nil {
		return nil
	}
	defer v.Close()
	pause, _, _ := command.ReadLockPause(v) // the pause reports its own errors
	members := rb.state.Members()
	for _, name := range pause.Fenced {
		if time.Duration(clock.Now()-pause.Jumped) < fencedMemory && !slices.ContainsFunc(members, func(m command.Member) bool { return m.Name == name }) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
