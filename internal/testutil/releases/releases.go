// Package releases lists the releases with which every later version must stay compatible.
package releases

// Release is one released commit.
type Release struct {
	Commit string
	// Protocol is its protocol version, and LastVerb the highest command.Verb that it can apply.
	Protocol uint32
	LastVerb uint8
}

// All lists the releases, oldest first. The tests of upgrades and verbs choose from them.
var All = []Release{
	{"cfe687c", 2, 13},
	{"ca15011", 3, 13},
	{"ed4796d", 7, 16},
	{"4fa03c2", 8, 16},
	{"9e6862ff", 9, 16},
	{"86617af0", 10, 16},
	{"752db727", 10, 16},
	{"b5c46f9f", 10, 16},
	{"77dac9a3", 11, 16},
}

// Last returns the newest release.
func Last() Release { return All[len(All)-1] }
