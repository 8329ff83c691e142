package schema

const (
	// EpochGap is the unit in which revision numbers jump at the start of an epoch.
	EpochGap = 1 << 32
	// EpochRanges is the number of ranges, of EpochGap revisions each, in which an epoch can begin.
	EpochRanges = 64
	// EpochSpan is the number of revisions in all ranges of an epoch.
	EpochSpan = EpochRanges * EpochGap
)
