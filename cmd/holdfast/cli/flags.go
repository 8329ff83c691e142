package cli

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// zeroPadding matches the sign of a number, the zeros that pad it, and the digit after them.
var zeroPadding = regexp.MustCompile(`^([-+]?)0+(\d)`)

// decimalValue is the value of an integer flag that reads 010 as ten, where pflag would read it as
// octal. An explicit base, as in 0x10, still applies.
type decimalValue struct{ pflag.Value }

// Set implements pflag.Value.
func (v decimalValue) Set(text string) error {
	return v.Value.Set(zeroPadding.ReplaceAllString(text, "$1$2"))
}

// parseNumbersAsDecimal makes the integer flags of cmd ignore leading zeros. Call it before the
// flags are parsed.
func parseNumbersAsDecimal(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		switch f.Value.Type() {
		case "int", "int64", "uint", "uint64":
			f.Value = decimalValue{f.Value}
		}
	})
}

// selectingFlags are the flags that name a command's target or a condition. A user who repeats one
// means both values, so the command must not succeed with only the last. For all other flags, the
// last value overrides the earlier ones.
var selectingFlags = []string{
	"author", "await", "bind-name", "change", "file", "from", "from-prefix",
	"id", "journaled", "keys", "method", "node", "prefix", "root", "selector", "site", "to",
}

// ruleFlags lists further flags that must not be repeated, because a rule or a check would be dropped.
var ruleFlags = flagsByCommand{
	"exec":          {"health"},
	"kv pull":       {"check", "reload", "health"},
	"kv render":     {"check", "reload", "health"},
	"rollout start": {"bake", "min-reports"},
	"schema set":    {"match", "format", "json-schema", "key-pattern"},
	"schema show":   {"match"},
	"schema unset":  {"match"},
}

// recordedValue is the value of a flag that remembers the distinct values to which it was set.
type recordedValue struct {
	pflag.Value
	given []string
}

// Set implements pflag.Value.
func (v *recordedValue) Set(text string) error {
	if !slices.Contains(v.given, text) {
		v.given = append(v.given, text)
	}
	return v.Value.Set(text)
}

// recordRepeats prepares cmd for rejectRepeatedFlags. Call it before the flags are parsed.
func recordRepeats(cmd *cobra.Command) {
	for _, name := range slices.Concat(selectingFlags, ruleFlags.of(cmd)) {
		switch f := cmd.Flags().Lookup(name); {
		case f == nil, cliutil.IsSetting(cmd, f):
		case cmd.Name() == "restore" && (name == "node" || name == "site"): // they name the new node
		case f.Value.Type() == "string", name == "change", ruleFlags.has(cmd, name): // the other types are lists, bounds and counts
			f.Value = &recordedValue{Value: f.Value}
		}
	}
}

// rejectRepeatedFlags rejects a selecting flag that takes one value, but was given several.
func rejectRepeatedFlags(cmd *cobra.Command) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if v, ok := f.Value.(*recordedValue); ok && err == nil && len(v.given) > 1 {
			remedy := "run the command once for each value"
			switch f.Name {
			case "await", "journaled":
				remedy = "list the values in one flag, separated by commas"
			case "check", "reload", "health":
				remedy = "join the commands with && in one flag"
			case "bake", "min-reports", "format", "json-schema", "key-pattern":
				remedy = "give the flag once"
			}
			err = problem.New(remedy, "--%s takes one value, but got %q and %q", f.Name, v.given[0], v.given[1])
		}
	})
	return err
}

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
			if !cliutil.AllSet(cmd, "allow-empty") && !cliutil.AllSet(cmd, "dry-run") {
				err = cliutil.WarnOrRefuse(cmd.ErrOrStderr(), problem.New("check for an unset shell variable, or confirm with --allow-empty",
					"--%s is empty, which clears the setting", f.Name))
			}
		default:
			err = cliutil.WarnOrRefuse(cmd.ErrOrStderr(), mistake)
		}
	})
	return err
}

// flagsByCommand maps a command, such as "kv put", or allCommands to the names of flags.
type flagsByCommand map[string][]string

const allCommands = "*"

// of returns the flags listed for cmd. A command with an earlier name also has those of its current name.
func (t flagsByCommand) of(cmd *cobra.Command) []string {
	typed, current := strings.TrimPrefix(cmd.CommandPath(), "holdfast "), cliutil.CurrentName(cmd)
	if typed == current {
		return t[current]
	}
	return slices.Concat(t[current], t[typed])
}

func (t flagsByCommand) has(cmd *cobra.Command, flag string) bool {
	return slices.Contains(t[allCommands], flag) || slices.Contains(t.of(cmd), flag)
}

// flagsThatMayBeEmpty lists the flags for which an empty value means "none" and can neither lose nor expose data.
var flagsThatMayBeEmpty = flagsByCommand{
	allCommands: {"allow", "reason", "description", "separator"},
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
	"backup journal recover": {"prefix"},
	"backup set":             {"recipient"},
	"copy compare":           {"prefix"},
	"exec":                   {"health", "state-dir"},
	"kv pull":                {"check", "reload", "health", "state-dir"},
	"kv render":              {"check", "reload", "health", "state-dir"},
	"migrate from":           {"prefix", "from-prefix"},
	"restore":                {"prefix"},
	"sites set":              {"prefix", "write-prefix", "history-age"},
}

// flagsThatNeedValues lists the flags for which an empty value is an error even outside strict mode.
var flagsThatNeedValues = flagsByCommand{
	allCommands:                {"journaled", "await", "except"},
	"acl binding-rule create":  {"selector"},
	"acl binding-rule update":  {"selector"},
	"acl reset":                {"data-dir"},
	"acl token create":         {"site", "from", "root", "read-prefix", "write-prefix"},
	"backup journal":           {"recipient", "to"},
	"backup journal write":     {"recipient"},
	"copy mirror":              {"to", "from"},
	"copy send":                {"to", "keys", "file"},
	"dev":                      {"dir"},
	"exec":                     {"prefix", "signal", "env-prefix"},
	"export":                   {"to"},
	"import":                   {"from"},
	"init":                     {"backup", "backup-recipient", "data-dir"},
	"init add":                 {"data-dir"},
	"kv incr":                  {"idempotency-key"},
	"kv pull":                  {"exclude", "mode"},
	"kv render":                {"output"},
	"kv sync":                  {"exclude"},
	"login":                    {"token-sink-file"},
	"operator join-token":      {"site"},
	"operator lockout add":     {"node", "site"},
	"operator readmit":         {"node"},
	"operator transfer-leader": {"id"},
	"recover":                  {"config", "from", "identity-file", "tls-secret-file"},
	"restore":                  {"from", "to", "output", "data-dir", "datacenter", "identity-file", "key"},
	"rollout start":            {"from", "to", "sites", "waves", "bake", "id"},
	"undo":                     {"from", "to", "since", "until", "author", "identity-file"},
}
