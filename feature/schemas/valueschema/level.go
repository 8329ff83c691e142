package valueschema

import "github.com/holdfast-db/holdfast/command"

// The limits within which a node of protocol version 8 can load a schema.
const version8Bytes, version8Elements, version8Pattern, version8PatternSize = 64 << 10, 5000, 2 << 10, 50_000

// levelExtended is the protocol version that lifts those limits, and has ECMAScript patterns and DocumentFormat.
const levelExtended = 9

// Level returns the protocol version that a leader needs to load the schemas.
func (s *Set) Level() uint32 {
	for _, e := range s.entries {
		if r, err := e.rules(); err != nil || r.extended {
			return levelExtended
		}
	}
	return command.LevelFleets
}

// extended reports whether the patterns need levelExtended.
func (ps *patternSet) extended() bool {
	for text, re := range ps.compiled {
		if _, ok := re.(backtracking); ok || len(text) > version8Pattern {
			return true
		}
	}
	return ps.requested > 2*version8PatternSize // the library requests each pattern twice
}
