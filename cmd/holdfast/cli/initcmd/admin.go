package initcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
)

// adminEnv returns the text of adminFile. dir must be absolute, because sh does not tell a sourced file its path.
func adminEnv(dir, token string, voters []node) string {
	var addresses []string
	for _, v := range voters {
		addresses = append(addresses, v.url())
	}
	return fmt.Sprintf(`# Load this file into your shell with the . command. Its token has all rights.
export HOLDFAST_HTTP_ADDR='%s'
export HOLDFAST_TOKEN=%s
# Change this path if you move the directory.
export HOLDFAST_CA_FILE=%s
`, strings.Join(addresses, ","), token, cliutil.ShellQuote(filepath.Join(dir, caFile)))
}

// adminSetting returns the value that the text of adminFile exports for a flag, or "", and its offset.
func adminSetting(text []byte, flag string) (value string, at int) {
	line := regexp.MustCompile(`(?m)^export ` + cliutil.EnvName(flag) + `=['"]?((?:, +|[^\s'"])*)`)
	for _, m := range line.FindAllSubmatchIndex(text, -1) {
		value, at = string(text[m[2]:m[3]]), m[2]
	}
	return value, at
}

// updateAdminFile rewrites the addresses in the cluster's adminFile, unless the operator keeps that file elsewhere.
func (c *cluster) updateAdminFile(dir string, added config) (changed bool, err error) {
	path, err := filepath.EvalSymlinks(filepath.Join(dir, adminFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	text, readErr := os.ReadFile(path)
	old, at := adminSetting(text, "http-addr")
	next := strings.Join(c.adminAddresses(strings.Split(old, ","), added), ",")
	if old == "" || next == old {
		return false, cmp.Or(err, readErr)
	}
	return true, replaceFiles("", file{path, string(text[:at]) + next + string(text[at+len(old):])})
}

// The ranks of addresses. The CLI tries them in order, so it neither waits for an absent node nor reads
// from a learner while a voter runs.
const (
	runningVoter = iota
	absentVoter
	learner
	unlisted
)

// adminAddresses brings a list of addresses up to date. It adds only addresses from the operator's own files, because
// they receive the management token, and a member can advertise anything.
func (c *cluster) adminAddresses(listed []string, added config) []string {
	ranks := map[string]int{}
	rankOf := func(n config) int {
		s, _ := c.member(n.Name)
		switch {
		case s.Role.MayVote() && s.Address == n.Peer() && s.State != command.ReplicaUnreachable:
			return runningVoter
		case n.Role.MayVote() && n.Site == c.home():
			return absentVoter
		}
		return learner
	}

	var current []config
	for _, n := range c.configs {
		_, site := c.member(n.Name)
		switch {
		case n.Role == command.RoleEdge:
		case n.Name == added.Name, site == "" && n.Role.MayVote() && (n.Voters > 0 || n.Site != c.home()):
			ranks[n.url()] = unlisted // replaced, removed, or lost with its site
		case site != "" || slices.Contains(listed, n.url()):
			current = append(current, n)
		}
	}
	if added.Role != command.RoleEdge {
		current = append(current, added)
	}

	for _, n := range current {
		ranks[n.url()] = rankOf(n)
		if !slices.Contains(listed, n.url()) {
			listed = append(listed, n.url())
		}
	}

	listed = slices.DeleteFunc(listed, func(a string) bool { return ranks[a] == unlisted })
	for i, a := range listed {
		if _, known := ranks[a]; !known && i > 0 {
			ranks[a] = ranks[listed[i-1]] // The operator's own entries stay after their neighbours.
		}
	}
	slices.SortStableFunc(listed, func(a, b string) int { return ranks[a] - ranks[b] })
	return listed
}
