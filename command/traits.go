package command

import "slices"

// Traits describes the rights that a command needs and its effects beyond the keys in [Ops]. Every
// command must set Right and Growth; [Validate] rejects a command that does not.
type Traits struct {
	// Right is the permission that the command needs in addition to access to its keys.
	Right Right
	// Growth says whether the data quota or a full disk blocks the command.
	Growth Growth
	// FromLearner allows the leader to accept the command from a node that has only a learner's
	// certificate.
	FromLearner bool
	// Protocol is the protocol version that added the command, or 0 for those before ProtocolExpiry. Every member must
	// support it before the leader accepts the command, because an older member stops at an entry that it cannot
	// decode. Applying the command begins the rules of that version, so the value of a released command never changes.
	Protocol uint32

	// Mirror is the ID of the one mirror whose keys the command may write. The keys of all other
	// mirrors are read-only.
	Mirror string
	// SetsMirror is the mirror that the command sets up or releases, or nil.
	SetsMirror *MirrorSet
	// CreatesSession is the session that the command creates, or nil.
	CreatesSession *Session
	// EndsSession is the ID of the session that the command destroys, or empty.
	EndsSession string
	// Settings lists the cluster settings that the command changes by name, for the audit log.
	Settings []SettingChange
	// OnceKey is the command's idempotency key, or empty.
	OnceKey string
}

// Right is a kind of permission. It decides both what an ACL token must allow and how a site policy
// treats a command. Both checks reject a Right that they do not know.
type Right uint8

// The rights.
const (
	// RightKeys needs only access to the keys in [Ops]. A site policy must allow the written keys
	// and Traits.Mirror.
	RightKeys Right = 1 + iota
	// RightCreateSession needs session:write for the node of Traits.CreatesSession. A site policy
	// allows it for the site's own nodes.
	RightCreateSession
	// RightEndSession needs session:write for the node of Traits.EndsSession. A site policy allows it
	// for the site's own nodes, if the session holds no lock outside the policy's prefixes.
	RightEndSession
	// RightMirror needs key:write for the scope of Traits.SetsMirror, and a site policy must allow
	// its prefix. A mirror that forwards writes needs operator:write instead, and a restricted site
	// cannot set one up.
	RightMirror
	// RightACL needs acl:write. A restricted site cannot use it.
	RightACL
	// RightOperator needs operator:write. A restricted site cannot use it.
	RightOperator
	// RightLeader is granted to no token and no site. The leader does not accept the command from another node.
	RightLeader
)

// Growth says how a command can increase the space that the cluster uses.
type Growth uint8

// The kinds of growth.
const (
	// GrowsNothing marks a command that takes little or no lasting space.
	GrowsNothing Growth = 1 + iota
	// GrowsDisk marks a command that takes disk space but does not count toward the data quota. The
	// leader rejects it while the disks are full.
	GrowsDisk
	// GrowsData marks a command that may add keys or values. The leader rejects it while the disks
	// are full or the data quota is exceeded.
	GrowsData
)

// TraitsOf returns the traits of c, or the zero value if c is nil.
func TraitsOf(c Command) Traits {
	if c == nil {
		return Traits{}
	}
	return c.traits()
}

// IsData reports whether c is a client's change of keys or sessions.
func IsData(c Command) bool {
	right := TraitsOf(c).Right
	return right == RightKeys || right == RightCreateSession || right == RightEndSession
}

// keyTraits returns the traits of a command that only reads and writes the keys in Ops.
func keyTraits(puts bool) Traits {
	if puts {
		return Traits{Right: RightKeys, Growth: GrowsData, FromLearner: true}
	}
	return Traits{Right: RightKeys, Growth: GrowsNothing, FromLearner: true}
}

func (*PutMany) traits() Traits    { return keyTraits(true) }
func (*Delete) traits() Traits     { return keyTraits(false) }
func (*DeleteTree) traits() Traits { return keyTraits(false) }

func (c *Put) traits() Traits {
	t := keyTraits(true)
	if c.TTL != 0 {
		t.Protocol = ProtocolExpiry
	}
	return t
}

// traits describes a Txn. Renewals are exempt from the data quota, or keys would expire because the
// store is full.
func (c *Txn) traits() Traits {
	t := keyTraits(false)
	for i := range c.Ops {
		op := &c.Ops[i]
		if op.Verb.Puts() {
			t.Growth = GrowsData
		} else if op.Verb == VerbRenew {
			t.Growth = max(t.Growth, GrowsDisk)
		}
		if op.TTL != 0 {
			t.Protocol = max(t.Protocol, ProtocolExpiry)
		}
		t.Protocol = max(t.Protocol, op.Verb.row().protocol)
	}
	return t
}

func (*Expire) traits() Traits {
	return Traits{Right: RightOperator, Growth: GrowsNothing, Protocol: ProtocolExpiry}
}

func (c *QuotaSet) traits() Traits {
	t := Traits{Right: RightOperator, Growth: GrowsNothing, Protocol: ProtocolExpiry}
	if c.PerSite || c.CAS != nil || c.Limits.MaxBytesPerHour > 0 {
		t.Protocol = ProtocolFleets
	}
	return t
}

func (c *RemoteCopy) traits() Traits {
	t := keyTraits(c.Puts())
	t.Mirror = c.Mirror
	if slices.ContainsFunc(c.Writes, func(w CopiedWrite) bool { return w.TTL != 0 }) {
		t.Protocol = ProtocolFleets
	}
	if c.KeepsPurpose {
		t.Protocol = ProtocolPurposes
	}
	return t
}

func (c *Once) traits() Traits {
	t := TraitsOf(c.Command)
	t.OnceKey = c.Key
	return t
}

func (c *SessionCreate) traits() Traits {
	return Traits{Right: RightCreateSession, Growth: GrowsDisk, FromLearner: true, CreatesSession: &c.Session}
}

func (c *SessionDestroy) traits() Traits {
	t := Traits{Right: RightEndSession, Growth: GrowsNothing, FromLearner: true, EndsSession: c.ID}
	if c.Revoke && c.OnlyQueued {
		t.Protocol = ProtocolLockRules
	} else if c.Revoke || c.Expired {
		t.Protocol = ProtocolFleets
	}
	return t
}

func (*AdvanceRevision) traits() Traits {
	return Traits{Right: RightOperator, Growth: GrowsNothing, Protocol: ProtocolFleets}
}

func (*SetSessionDeadlines) traits() Traits {
	return Traits{Right: RightOperator, Growth: GrowsNothing, Protocol: ProtocolFleets}
}

func (c *Lock) traits() Traits {
	t := Traits{Right: RightKeys, Growth: GrowsData, FromLearner: true}
	if c.Resume || c.Attended {
		t.Protocol = ProtocolFleets
	}
	if c.Create != nil {
		t.Right, t.CreatesSession, t.Protocol = RightCreateSession, c.Create, ProtocolDeploys
	}
	return t
}

func (c *Unlock) traits() Traits {
	return Traits{Right: RightEndSession, Growth: GrowsData, FromLearner: true, EndsSession: c.Session}
}

func (*Withdraw) traits() Traits {
	return Traits{Right: RightKeys, Growth: GrowsData, FromLearner: true, Protocol: ProtocolFleets}
}

func (*Purge) traits() Traits {
	return Traits{Right: RightOperator, Growth: GrowsNothing, Protocol: ProtocolFleets}
}

func (*AdvanceLocks) traits() Traits {
	return Traits{Right: RightOperator, Growth: GrowsNothing}
}

// traits describes a MirrorSet. A learner may not set up a mirror that forwards writes, because
// such a mirror decides where the tokens of clients are sent.
func (c *MirrorSet) traits() Traits {
	return Traits{Right: RightMirror, Growth: GrowsNothing, FromLearner: !c.Mirror.Forward, SetsMirror: c}
}

// traits describes a SettingsChange. A learner may change only two kinds of settings: the last use
// of a token, and the outcome of a job.
func (c *SettingsChange) traits() Traits {
	t := Traits{
		Right: RightACL, Growth: GrowsNothing, FromLearner: c.OnlyBy(ByAnyNode, ByJobRunner),
		Settings: c.Changes, Protocol: protocolOfChanges(c.Changes),
	}
	if len(c.Changes) == 1 && c.OnlyBy(ByOperatorSingly) {
		t.Right = RightOperator
	}
	return t
}

func (c *SettingPut) traits() Traits {
	changes := []SettingChange{{Name: c.Name, Value: c.Value}}
	return Traits{Right: RightOperator, Growth: GrowsNothing, Settings: changes, Protocol: protocolOfChanges(changes)}
}

func protocolOfChanges(changes []SettingChange) (protocol uint32) {
	for _, c := range changes {
		protocol = max(protocol, RulesOfSetting(c.Name).Protocol(c.Value))
	}
	return protocol
}

// traits describes a Stage. The chunks of a snapshot file are exempt from the data quota, because a
// restore replaces the data and may be the way to get back under the quota.
func (c *Stage) traits() Traits {
	if len(c.Data) > 0 {
		return Traits{Right: RightOperator, Growth: GrowsDisk}
	}
	return Traits{Right: RightOperator, Growth: GrowsNothing}
}

func (*Term) traits() Traits         { return Traits{Right: RightOperator, Growth: GrowsNothing} }
func (*Init) traits() Traits         { return Traits{Right: RightOperator, Growth: GrowsNothing} }
func (*MemberSet) traits() Traits    { return Traits{Right: RightOperator, Growth: GrowsNothing} }
func (*MemberRemove) traits() Traits { return Traits{Right: RightOperator, Growth: GrowsNothing} }
func (*Compact) traits() Traits      { return Traits{Right: RightOperator, Growth: GrowsNothing} }
func (*Restore) traits() Traits      { return Traits{Right: RightOperator, Growth: GrowsNothing} }
