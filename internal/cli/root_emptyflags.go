package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// rejectEmptyFlags rejects a flag that is on the command line with an empty value, if running without the flag would
// be dangerous. The usual cause is an unset shell variable.
func rejectEmptyFlags(cmd *cobra.Command) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if err != nil || !f.Changed || !isEmpty(f) {
			return
		}
		switch mistake := problem.New("set a value, or remove the flag", "--%s is empty", f.Name); {
		case needsValue(cmd, f.Name):
			err = mistake
		case f.Name == "http-addr", slices.Contains(flagsThatExpectValues[strings.TrimPrefix(cmd.CommandPath(), "holdfast ")], f.Name):
			err = cliutil.WarnOrRefuse(cmd.ErrOrStderr(), mistake)
		}
	})
	return err
}

func isEmpty(f *pflag.Flag) bool {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return len(list.GetSlice()) == 0 || slices.Contains(list.GetSlice(), "")
	}
	return f.Value.Type() == "string" && f.Value.String() == ""
}

// flagsThatNeedValues lists, by command, the flags without which the command would change more or other data, or would
// drop a safeguard or condition.
var flagsThatNeedValues = map[string][]string{
	"acl binding-rule create":  {"selector"},
	"acl binding-rule update":  {"selector"},
	"acl reset":                {"data-dir"},
	"acl token create":         {"site", "from", "root", "read-prefix", "write-prefix"},
	"dev":                      {"dir"},
	"exec":                     {"prefix", "signal", "env-prefix"},
	"export":                   {"to"},
	"import":                   {"from"},
	"journal":                  {"recipient", "to"},
	"journal write":            {"recipient"},
	"operator readmit":         {"node"},
	"kv incr":                  {"idempotency-key"},
	"kv pull":                  {"exclude", "mode"},
	"kv render":                {"output"},
	"kv sync":                  {"exclude"},
	"login":                    {"token-sink-file"},
	"mirror":                   {"to", "from"},
	"operator join-token":      {"site"},
	"operator lockout add":     {"node", "site"},
	"operator transfer-leader": {"id"},
	"restore":                  {"from", "to", "output", "data-dir", "datacenter", "identity-file"},
	"send":                     {"to", "keys", "file"},
	"undo":                     {"from", "to", "since", "until", "author", "identity-file"},
}

// flagsThatExpectValues is like flagsThatNeedValues, for flags that a script may leave empty on purpose. An empty value
// is a warning, or an error in strict mode. For flags in neither list, it means none or the default.
var flagsThatExpectValues = map[string][]string{
	"backup set": {"to", "keep", "base-every", "check-at"},
	"kv export":  {"output"},
	"kv history": {"since", "until"},
	"kv import":  {"prefix"},
}

func needsValue(cmd *cobra.Command, flag string) bool {
	return flag == "journaled" || flag == "await" || flag == "except" ||
		slices.Contains(flagsThatNeedValues[strings.TrimPrefix(cmd.CommandPath(), "holdfast ")], flag)
}
