package effect

import (
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// Txn returns the effects of a transaction. It may delete the locks of the sessions that it names.
func (c Caller) Txn(v command.View, ops []command.TxnOp) (p command.Plan, err error) {
	own := map[string]bool{"": true}
	for _, op := range ops {
		own[op.Session] = true
	}
	for _, op := range ops {
		switch {
		case op.Verb == command.VerbDeleteTree:
			err = deleteTree(&p, v, op.Key, own)
			if op.Key == "" {
				p.Add(command.Effect{Kind: command.EffectMassDelete, Summary: "a delete-tree with an empty key deletes all keys"})
			}
		case op.Verb.Writes():
			err = c.write(&p, v, op, own)
		}
		if err != nil {
			break
		}
	}
	return p, err
}

func (c Caller) write(p *command.Plan, v command.View, op command.TxnOp, own map[string]bool) error {
	old, err := c.get(v, op.Key)
	switch {
	case (op.Verb == command.VerbCAS || op.Verb == command.VerbDeleteCAS) && op.Index != old.ModifyRevision: // it fails
	case op.Verb.Deletes():
		if !own[old.Session] {
			p.Note(command.EffectBreakLock, deletesHeld, op.Key)
		}
	case op.TTL == 0 && (op.Verb == command.VerbSet || op.Verb == command.VerbCAS): // An operation with a TTL states it.
		setTTL(p, &old, 0)
	}
	return err
}

// DeleteTree returns the effects of deleting all keys under prefix.
func DeleteTree(v command.View, prefix string) (p command.Plan, err error) {
	err = deleteTree(&p, v, prefix, nil)
	return p, err
}

func deleteTree(p *command.Plan, v command.View, prefix string, own map[string]bool) error {
	err := v.Locks(prefix, func(key, session string) bool {
		if !own[session] {
			p.Note(command.EffectBreakLock, deletesHeld, strings.Clone(key))
		}
		return true
	})
	if err != nil || command.Neighbour(v, prefix) == "" {
		return unlessUnknown(err)
	}
	return unlessUnknown(v.ScanKeys(prefix, "", func(key string, _ uint64) bool {
		NoteNeighbour(p, prefix, key)
		return true
	}))
}

// NoteNeighbour adds the effect of deleting key, if command.IsNeighbour holds for it.
func NoteNeighbour(p *command.Plan, prefix, key string) {
	if command.IsNeighbour(prefix, key) {
		summary := fmt.Sprintf("the prefix %q also matches keys outside %q, which are removed too", prefix, prefix+"/")
		p.Note(command.EffectMassDelete, summary, strings.Clone(key))
	}
}
