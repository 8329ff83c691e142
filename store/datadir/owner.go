package datadir

import (
	"regexp"

	"github.com/holdfast-db/holdfast/internal/util/inherit"
)

// outlivesReset matches the node's entries that isNodeData does not.
var outlivesReset = regexp.MustCompile(`^(set-aside-|(lock|removed|copied|journals|replica|\.(idle|rejoining|safeguards|tls))($|\.))`).MatchString

// ReturnToOwner gives the node's files that root has written to the directory's owner.
func ReturnToOwner(path string) {
	inherit.Entries(path, func(name string) bool { return isNodeData(name) || outlivesReset(name) })
}
