package cli

import (
	"regexp"
	"slices"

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

// acceptYes adds a hidden --yes to a command that has no question of its own, because scripts pass that flag to every change.
func acceptYes(cmd *cobra.Command) {
	if cmd.Flags().Lookup("yes") == nil && !cliutil.OnlyGroups(cmd) {
		cmd.Flags().Bool("yes", false, "has no effect")
		cmd.Flags().Lookup("yes").Hidden = true
	}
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

// rejectEmptyFlags rejects a flag that is on the command line with an empty value, because the usual cause is an unset
// shell variable. The tables below list the exceptions.
func rejectEmptyFlags(cmd *cobra.Command) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		switch {
		case err != nil || !f.Changed || !cliutil.IsEmptyFlag(f):
		case flagsThatMayBeEmpty.has(cmd, f.Name), flagsWithOwnEmptyCheck.has(cmd, f.Name):
		case !flagsThatClearSettings.has(cmd, f.Name):
			err = problem.New("set a value, or remove the flag", "--%s is empty", f.Name)
		case !cliutil.AllSet(cmd, "allow-empty"):
			err = problem.New("check for an unset shell variable, or confirm with --allow-empty", "--%s is empty, which clears the setting", f.Name)
		}
	})
	return err
}

// flagsByCommand maps a command, such as "kv put", or allCommands to the names of flags.
type flagsByCommand map[string][]string

const allCommands = "*"

func (t flagsByCommand) of(cmd *cobra.Command) []string { return t[cliutil.CommandName(cmd)] }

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
