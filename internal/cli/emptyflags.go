package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// rejectEmptyFlags reports a flag that is on the command line with an empty value, because the usual cause is an unset
// shell variable. Unless a table below lists the flag, that is a warning, or an error in strict mode.
func rejectEmptyFlags(cmd *cobra.Command) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if err != nil || !f.Changed || !cliutil.IsEmptyFlag(f) {
			return
		}
		switch mistake := problem.New("set a value, or remove the flag", "--%s is empty", f.Name); {
		case flagsThatMayBeEmpty.has(cmd, f.Name), flagsWithOwnEmptyCheck.has(cmd, f.Name):
		case flagsThatNeedValues.has(cmd, f.Name):
			err = mistake
		case flagsThatClearSettings.has(cmd, f.Name):
			err = cliutil.Guard(cmd, "allow-empty", "--"+f.Name+" is empty, which clears the setting", "check for an unset shell variable")
		default:
			err = cliutil.WarnOrRefuse(cmd.ErrOrStderr(), mistake)
		}
	})
	return err
}

// flagsByCommand maps a command, such as "kv put", or allCommands to the names of flags.
type flagsByCommand map[string][]string

const allCommands = "*"

func (t flagsByCommand) of(cmd *cobra.Command) []string {
	return t[strings.TrimPrefix(cmd.CommandPath(), "holdfast ")]
}

func (t flagsByCommand) has(cmd *cobra.Command, flag string) bool {
	return slices.Contains(t[allCommands], flag) || slices.Contains(t.of(cmd), flag)
}

// flagsThatMayBeEmpty lists the flags for which an empty value means "none" and can neither lose nor expose data.
var flagsThatMayBeEmpty = flagsByCommand{
	allCommands: {"reason", "description", "separator"},
	"agent":     {"http", "https", "join", "join-token"},
	"kv watch":  {"after"},
}

// flagsThatClearSettings lists the flags for which an empty value is the way to clear a stored setting.
// Their commands call cliutil.AddAllowClearing.
var flagsThatClearSettings = flagsByCommand{
	"acl auth-method update": {"token-name-format"},
	"acl role put":           {"policy"},
	"acl token update":       {"policy", "role", "site", "from", "certificate"},
	"backup set":             {"identity-file"},
}

// flagsWithOwnEmptyCheck lists the flags whose command rejects an empty value, or requires a confirmation, by itself.
var flagsWithOwnEmptyCheck = flagsByCommand{
	"backup set":      {"recipient"},
	"compare":         {"prefix"},
	"import":          {"prefix", "from-prefix"},
	"journal recover": {"prefix"},
	"restore":         {"prefix"},
	"sites set":       {"prefix", "write-prefix", "history-age"},
}

// flagsThatNeedValues lists the flags for which an empty value is an error even outside strict mode.
var flagsThatNeedValues = flagsByCommand{
	allCommands:                {"journaled", "await", "except"},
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
	"restore":                  {"from", "to", "output", "data-dir", "datacenter", "identity-file", "key"},
	"send":                     {"to", "keys", "file"},
	"undo":                     {"from", "to", "since", "until", "author", "identity-file"},
}
