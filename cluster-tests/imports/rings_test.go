package imports

import (
	"path"
	"slices"
	"strings"
)

// ring is the distance of a package from the core. Imports point inward.
type ring int

const (
	core ring = iota
	features
	program
	tests
)

func ringOf(pkg string) ring {
	switch {
	case under(pkg, "cluster-tests", "internal/testutil") || strings.HasSuffix(pkg, "test"):
		return tests
	case under(pkg, "cmd", "deploy", "examples"):
		return program
	case under(pkg, "feature"):
		return features
	}
	return core
}

// under reports whether pkg is one of the directories, or below one.
func under(pkg string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return pkg == dir || strings.HasPrefix(pkg, dir+"/") })
}

// coreParts lists the main parts of the core, each with the others that it may import. Apart from
// these, they know each other only through interfaces, so that tests can replace them.
var coreParts = map[string][]string{
	"client": nil, "http": nil, "node": nil, "store": nil, "transport": nil,
	"fsm": {"store"}, "readreplica": {"node"},
}

// brokenRule returns the rule that forbids one package of this module to import another, or "".
func brokenRule(from, to string) string {
	fromPart, _, _ := strings.Cut(from, "/")
	toPart, _, _ := strings.Cut(to, "/")
	_, isPart := coreParts[toPart]
	isGroup := func(pkg string) bool { return under(pkg, "cmd/holdfast/cli") && strings.HasSuffix(pkg, "cmd") }
	switch {
	case ringOf(to) > ringOf(from):
		return "imports point inward, from the program to the features to the core"
	case ringOf(from) == core && isPart && fromPart != toPart && !slices.Contains(coreParts[fromPart], toPart):
		return "the parts of the core meet through interfaces"
	case under(from, "command", "internal/util") && !under(to, "command", "internal/util"):
		return "the vocabulary and the helpers depend on nothing else"
	case isGroup(from) && isGroup(to) && path.Base(from) != "recovercmd" && !(path.Base(from) == "restorecmd" && path.Base(to) == "backupcmd"):
		return "no group of commands imports another, except that restores build on backups, and a recovery on both and the agent"
	}
	return ""
}
