package command

// Programs that were written against a release may use these names. New code uses those of the manual.

type (
	// Moment is another name for PointInTime. It is also the name of the field in the structs that embed one.
	Moment = PointInTime
	// Damage is another name for Corruption.
	Damage = Corruption
)

// These are other names for the same errors.
var (
	ErrArchive  = ErrSnapshotFile
	ErrDamaged  = ErrCorrupt
	ErrNoMoment = ErrNoPointInTime
)
