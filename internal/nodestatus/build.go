package nodestatus

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Build identifies the release that a node runs. Several releases have the same Version.
type Build struct {
	Version string
	// Protocol is the protocol version, or 0 if it is unknown.
	Protocol uint32
}

const protocolSuffix = "+protocol."

// String returns the version with the protocol version as its build metadata, as in "1.0.0+protocol.10".
func (b Build) String() string { return fmt.Sprint(b.Version, protocolSuffix, b.Protocol) }

// ParseBuild is the inverse of Build.String. A plain version has the Protocol 0.
func ParseBuild(s string) Build {
	version, suffix, _ := strings.Cut(s, protocolSuffix)
	protocol, _ := strconv.ParseUint(suffix, 10, 32)
	return Build{version, uint32(protocol)}
}

// Compare orders builds by their protocol version, and then by their version number.
func (b Build) Compare(o Build) int {
	return cmp.Or(cmp.Compare(b.Protocol, o.Protocol), slices.Compare(b.numbers(), o.numbers()))
}

// numbers returns the major, minor and patch number, followed by -1 for a pre-release and otherwise 0.
func (b Build) numbers() []int {
	n, rest := make([]int, 4), ""
	_, _ = fmt.Sscanf(strings.TrimPrefix(b.Version, "v"), "%d.%d.%d%s", &n[0], &n[1], &n[2], &rest) // missing parts stay 0
	if strings.HasPrefix(rest, "-") {
		n[3] = -1
	}
	return n
}

// Newer returns the newer of two builds.
func (b Build) Newer(o Build) Build { return slices.MaxFunc([]Build{b, o}, Build.Compare) }
