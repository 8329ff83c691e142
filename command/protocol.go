package command

import (
	"encoding/binary"
	"slices"
)

// Protocol is the highest protocol version that this build supports. That is the version of the log's
// commands, and of the rules by which the state machine applies them. A release that changes either raises it by one.
//
// The leader raises a cluster to the lowest version among its members. From then on, the cluster
// rejects a member with a lower version.
const Protocol = 12

// MinProtocol is the protocol version of the last release, and the lowest of a node that this build works with. The
// data of earlier versions still opens, so such a cluster upgrades by stopping all of its members first.
const MinProtocol = 11

// These protocol versions changed the rules of the state machine. Up to ProtocolDeploys, a cluster switched to a
// version's rules at the first command that needed them. Replaying old entries therefore depends on these numbers.
const (
	// ProtocolExpiry added keys with a TTL, counters and quotas.
	ProtocolExpiry = 7
	// ProtocolFleets added the settings for large numbers of sites, and locks that outlast the deletion of their key.
	ProtocolFleets = 8
	// ProtocolLockRules limited those locks to the sessions that use [Lock], and added the limits of rollouts.
	ProtocolLockRules = 9
	// ProtocolPurposes added RemoteCopy.KeepsPurpose.
	ProtocolPurposes = 10
	// ProtocolDeploys added Deploy and Lock.Create.
	ProtocolDeploys = 11
	// ProtocolPatterns added PrefixCondition.Patterns.
	ProtocolPatterns = 12
	// ProtocolLayers added the rollouts with RolloutSpec.Layers, or with a source for each site.
	ProtocolLayers = 12
)

// AllSupport reports whether all members in v support a protocol version.
func AllSupport(v View, protocol uint32) (bool, error) {
	members, err := v.Members()
	return len(members) > 0 && !slices.ContainsFunc(members, func(m Member) bool { return m.Level < protocol }), err
}

// TooOld returns the refusal of a member whose protocol version is below MinProtocol.
func TooOld(name string) error {
	return ErrCommandLevel.With("%s runs a protocol version below %d; "+
		"upgrade it, which keeps its data; if a voter is that old, stop all members first", name, MinProtocol)
}

// CheckProtocol returns ErrCommandLevel unless a member that supports a protocol version can follow a cluster that uses another.
func CheckProtocol(name string, supported, used uint32) error {
	switch {
	case supported < MinProtocol:
		return TooOld(name)
	case supported < used:
		return ErrCommandLevel.With("%s supports protocol version %d, but the cluster requires version %d", name, supported, used)
	}
	return nil
}

// RaiseProtocol begins the rules of a protocol version. It creates no revision, and never lowers the version.
type RaiseProtocol struct{ To uint32 }

// RaiseTo returns the command that begins the rules of a protocol version, which is at least MinProtocol.
func RaiseTo(protocol uint32) Command {
	if protocol == ProtocolDeploys { // its members cannot decode RaiseProtocol, and an empty deploy has the same effect
		return &Deploy{}
	}
	return &RaiseProtocol{To: protocol}
}

// Kind implements Command.
func (*RaiseProtocol) Kind() Kind { return KindRaiseProtocol }

func (c *RaiseProtocol) append(b []byte) []byte  { return binary.AppendUvarint(b, uint64(c.To)) }
func (*RaiseProtocol) validate() error           { return nil }
func (*RaiseProtocol) op(int) (TxnOp, bool)      { return TxnOp{}, false }
func (c *RaiseProtocol) withRoot(string) Command { return c }

func (c *RaiseProtocol) traits() Traits {
	return Traits{Right: RightLeader, Growth: GrowsNothing, Protocol: c.To}
}
