package edgedb

import (
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/feed"
)

type (
	// Head is the position of a replica in the cluster's history.
	Head = feed.Head
	// Touched says what one change in a member's history has changed.
	Touched = feed.Touched
)

// The values of Touched.Kind.
const (
	TouchedKey     = feed.TouchedKey
	TouchedSession = feed.TouchedSession
	TouchedSetting = feed.TouchedSetting
	TouchedMember  = feed.TouchedMember
)

// DecodeHead reads a head that Append has encoded. The caller must check f for failure.
func DecodeHead(f *bytesutil.Fields) Head { return feed.DecodeHead(f) }
