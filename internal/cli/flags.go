package cli

import (
	"regexp"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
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
var selectingFlags = []string{"author", "await", "bind-name", "change", "file", "from", "from-prefix", "id", "journaled", "keys", "method", "node", "prefix", "root", "selector", "site", "to"}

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
	for _, name := range selectingFlags {
		switch f := cmd.Flags().Lookup(name); {
		case f == nil, cliutil.IsSetting(cmd, f):
		case cmd.Name() == "restore" && (name == "node" || name == "site"): // they name the new node
		case f.Value.Type() == "string", name == "change": // the other types are lists, bounds and counts
			f.Value = &recordedValue{Value: f.Value}
		}
	}
}

// rejectRepeatedFlags rejects a selecting flag that takes one value, but was given several.
func rejectRepeatedFlags(cmd *cobra.Command) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if v, ok := f.Value.(*recordedValue); ok && err == nil && len(v.given) > 1 {
			remedy := "run the command once for each value"
			if f.Name == "await" || f.Name == "journaled" {
				remedy = "list the values in one flag, separated by commas"
			}
			err = problem.New(remedy, "--%s takes one value, but got %q and %q", f.Name, v.given[0], v.given[1])
		}
	})
	return err
}
