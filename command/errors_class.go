package command

import "errors"

// Class says whether, and where, a request that has failed can be retried. Each error code has exactly
// one class. Classes can be combined with | into a set.
type Class uint16

// The classes.
const (
	// ClassFailed means that every node would respond in the same way, until the data or the
	// configuration changes.
	ClassFailed Class = 1 << iota
	// ClassNoSpace is like ClassFailed, for a write for which the cluster has no room.
	ClassNoSpace
	// ClassImpossible means that waiting does not help, so that even a background job gives up.
	ClassImpossible
	// ClassUncertain means that the request may have taken effect.
	ClassUncertain
	// ClassLeaderless means that the request did not reach a working leader. The next leader may accept it.
	ClassLeaderless
	// ClassDelayed means that the node is starting or overloaded, and should accept the request soon.
	ClassDelayed
	// ClassUnavailable means that this node cannot serve the request, perhaps for a long time.
	ClassUnavailable
	// ClassMisconfigured means that a node cannot join with its name or role.
	ClassMisconfigured
	// ClassExcluded means that a node does not belong in the cluster.
	ClassExcluded
	// ClassOutdated means that a node cannot take part in the cluster with the data that it has.
	ClassOutdated

	// ClassesElsewhere holds the errors of requests that had no effect, and that another node may serve.
	ClassesElsewhere = ClassLeaderless | ClassDelayed | ClassUnavailable | ClassExcluded | ClassOutdated
	// ClassesInterrupted holds the errors that a change of leader can cause. A request that is safe to
	// repeat may succeed at the next leader. Do not use it on a client error, where any unknown code is ErrPeer.
	ClassesInterrupted = ClassLeaderless | ClassUncertain
	// ClassesCannotJoin holds the errors of joining that would occur again on the next attempt.
	ClassesCannotJoin = ClassMisconfigured | ClassExcluded | ClassOutdated
)

// Has reports whether err, or any error that it wraps, is an *Error whose class is in c.
func (c Class) Has(err error) bool { return errors.Is(err, classTarget(c)) }

// HasCode reports whether the class of an error code is in c. An unknown code has no class.
func (c Class) HasCode(code string) bool { return c&classes[code] != 0 }

// classTarget lets errors.Is search for a set of classes.
type classTarget Class

func (classTarget) Error() string { return "class of errors" }
