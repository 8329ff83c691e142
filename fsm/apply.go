package fsm

import (
	"cmp"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// applyAndStep applies one command to the batch, closes its revision, and returns its result. It
// returns an error only if the store fails. A rejection of the command is in the result.
//
// A command that changes something creates exactly one revision (copyMirrored and the
// handover of a lock are the exceptions). A command that changes nothing creates none, and its
// result holds the revision at which it was evaluated. The collector receives the records that a
// transaction returns.
func applyAndStep(b *store.Batch, c command.Command, a *collector) (command.Result, error) {
	t := command.TraitsOf(c)
	b.UseProtocol(t.Protocol)
	// Quotas do not stop a mirror, which must follow its source, or the handover of a lock.
	limited := t.Right == command.RightKeys || t.Right == command.RightCreateSession || t.Right == command.RightLeader
	if limited && t.Growth == command.GrowsData && t.Mirror == "" {
		if err := b.BeginQuotas(); err != nil {
			return command.Result{}, err
		}
	}
	res, err := applyCommand(b, c, a)
	if err != nil {
		return command.Result{}, err
	}
	if refusal := b.EnforceQuotas(); refusal != nil {
		res = command.Result{Err: refusal}
	}
	revision := b.Step()
	res.Revision = cmp.Or(res.Revision, revision)
	return res, nil
}

// applyCommand applies one command without closing its revision. It sets the Revision of the result
// only for a command with an idempotency key, where a repeat must report the revision of the first
// attempt. Unknown commands are rejected.
func applyCommand(b *store.Batch, c command.Command, a *collector) (res command.Result, err error) {
	switch m, err := blockingMirror(b, c); {
	case err != nil:
		return res, err
	case m != nil:
		return command.Result{Err: m.Refusal()}, nil
	}

	res.OK = true
	switch c := c.(type) {
	case *command.Term:
	case *command.RaiseProtocol: // applyAndStep has applied its traits
	case *command.Init:
		initialize(b, c)
	case *command.MemberSet:
		var gone bool
		if gone, err = wasRemoved(b, c.Member.ID); gone {
			return command.Result{Err: command.ErrRemoved.With("%s", c.Member.Name)}, nil
		}
		setMember(b, c.Member)
	case *command.MemberRemove:
		if _, ok := b.Member(c.ID); ok {
			b.RemoveMember(c.ID)
		}
		if c.Permanent {
			err = markRemoved(b, c.ID)
		}

	case *command.Put:
		res, err = put(b, c)
	case *command.Delete:
		res.OK, err = remove(b, c)
	case *command.DeleteTree:
		err = removeTree(b, c.Prefix)
	case *command.PutMany:
		for _, kv := range c.KVs {
			if err = b.Set(kv.Key, kv.Value, kv.Flags); err != nil {
				break
			}
		}

	case *command.SessionCreate:
		err = createSession(b, &c.Session)
	case *command.SessionDestroy:
		err = destroySession(b, *c)
	case *command.SetSessionDeadlines:
		err = setSessionDeadlines(b, c)

	case *command.Lock:
		res, err = lock(b, c)
	case *command.Unlock:
		res, err = unlock(b, c)
	case *command.Withdraw:
		res.OK, err = withdraw(b, c)
	case *command.Purge:
		err = purge(b)
	case *command.AdvanceLocks:
		err = advanceLocks(b)

	case *command.Expire:
		err = expire(b, c)
	case *command.Txn:
		res, err = txn(b, c, a)
	case *command.Deploy:
		res, err = deploy(b, c)
	case *command.Once:
		res, err = once(b, c, a)

	case *command.SettingPut:
		res, err = putSetting(b, c)
	case *command.SettingsChange:
		res, err = changeSettings(b, c)
	case *command.RolloutStep:
		res, err = rolloutStep(b, c)
	case *command.RemoteCopy:
		res, err = remoteCopy(b, c)
	case *command.MirrorSet:
		res, err = setMirror(b, c)
	case *command.QuotaSet:
		res.OK, err = b.SetQuota(c)

	case *command.AdvanceRevision:
		if res.OK, err = b.AdvanceRevision(c.After); !res.OK {
			res.Err = command.ErrInvalidCommand.With("revisions are too high to be advanced again")
		}
	case *command.Compact:
		b.Compact(c.Revision)
	case *command.Stage:
		res, err = stage(b, c)
	case *command.Restore: // applied after the rest of its entry; see restore
	default:
		res = command.Result{Err: command.ErrInvalidCommand.With("kind %d", c.Kind())}
	}

	switch c.(type) {
	case *command.Delete, *command.DeleteTree, *command.Txn, *command.Deploy, *command.RolloutStep:
		if err == nil && res.OK {
			err = b.MarkDeletes(c)
		}
	}
	return res, err
}

func initialize(b *store.Batch, c *command.Init) {
	if b.Cluster().ID != "" {
		return
	}
	b.SetCluster(c.Cluster)
	for _, m := range c.Members {
		setMember(b, m)
	}
	// A new cluster begins with the rules that all its members support. Up to command.ProtocolDeploys it
	// began with the oldest rules, and such an entry must replay alike.
	if protocol := command.LowestProtocol(c.Members); protocol > command.ProtocolDeploys {
		b.UseProtocol(protocol)
	}
}

func setMember(b *store.Batch, m command.Member) {
	if old, ok := b.Member(m.ID); ok && old == m {
		return
	}
	b.SetMember(m)
}

// markRemoved records that the member with the given ID may never join again.
func markRemoved(b *store.Batch, id string) error {
	done, err := wasRemoved(b, id)
	if err == nil && !done {
		b.Put(command.Record{Key: store.SpaceRemoved + id, CreateRevision: b.NextRevision()})
	}
	return err
}

func wasRemoved(b *store.Batch, id string) (bool, error) {
	_, ok, err := b.Get(store.SpaceRemoved + id)
	return ok, err
}

// putSetting applies c as a put of the record that holds the setting.
func putSetting(b *store.Batch, c *command.SettingPut) (command.Result, error) {
	p := command.Put{Key: store.SpaceSettings + c.Name, Value: c.Value, Index: c.Index}
	if c.CAS {
		p.Mode = command.PutCAS
	}
	res, err := put(b, &p)
	if err == nil && res.OK && c.Name == command.SettingLockPause {
		err = pauseChanged(b)
	}
	return res, err
}

// changeSettings applies all changes if all conditions hold, and otherwise none.
func changeSettings(b *store.Batch, c *command.SettingsChange) (command.Result, error) {
	for i := range c.Changes {
		s := &c.Changes[i]
		if !s.CAS {
			continue
		}
		if at, _, err := b.Modified(store.SpaceSettings + s.Name); err != nil || at != s.Index {
			return command.Result{}, err
		}
	}
	for i := range c.Changes {
		s := &c.Changes[i]
		if s.Delete {
			b.Delete(store.SpaceSettings + s.Name)
		} else if err := b.Set(store.SpaceSettings+s.Name, s.Value, 0); err != nil {
			return command.Result{}, err
		}
	}
	return command.Result{OK: true}, nil
}
