package cliutil

import (
	"encoding/csv"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// Args returns a validator that requires the number of positional arguments to be in the range
// [least, most].
func Args(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return problem.New("usage: "+cmd.UseLine(), "%s needs %s, got %d", cmd.CommandPath(), arguments(least, most), len(args))
		case len(args) > most:
			return problem.New("usage: "+cmd.UseLine(), "%s takes %s, got %d", cmd.CommandPath(), arguments(least, most), len(args))
		}
		return nil
	}
}

func arguments(least, most int) string {
	s := fmt.Sprint(most, " arguments")
	switch {
	case most == 0:
		s = "no arguments"
	case most == 1:
		s = "1 argument"
	}
	if least < most && least > 0 {
		s = fmt.Sprintf("%d to %s", least, s)
	}
	return s
}

// ExplainFlag converts an error from pflag to an error with a cause and a remedy.
func ExplainFlag(cmd *cobra.Command, err error) error {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		return UnknownFlag(cmd, unknown.GetSpecifiedName(), unknown.GetSpecifiedShortnames() == "")
	}
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		return badValue("--"+invalid.GetFlag().Name, invalid.GetValue(), invalid.GetFlag(), invalid.Unwrap())
	}
	if missing, ok := errors.AsType[*pflag.ValueRequiredError](err); ok {
		return problem.New("add a value after the flag", "--%s has no value", missing.GetFlag().Name)
	}
	return problem.New(flagHelp(cmd), "%v", err)
}

func flagHelp(cmd *cobra.Command) string {
	help := cmd.CommandPath() + " --help lists the flags"
	if takesArguments := cmd.Name() != "agent" && strings.Contains(cmd.Use, " "); takesArguments {
		help += "; write -- before arguments that begin with a dash"
	}
	return help
}

// consulAgentFlags holds the advice for flags of "consul agent" that holdfast agent lacks.
var consulAgentFlags = map[string]string{
	"dev":         "for a trial cluster, run holdfast dev",
	"server":      "use --home to start a voter",
	"bootstrap":   "use --bootstrap-expect 1",
	"bind":        "use --raft HOST:PORT",
	"client":      "use --http HOST:PORT",
	"advertise":   "use --advertise-raft HOST:PORT",
	"retry-join":  "use --join, which retries until it succeeds",
	"config-file": "use --config",
	"config-dir":  "use --config with a single file",
	"ui":          "remove the flag, because the web UI is always enabled",
}

// UnknownFlag returns the error for a flag that cmd does not have, with a suggestion if there is
// one. long reports whether the user wrote the name with two dashes.
func UnknownFlag(cmd *cobra.Command, name string, long bool) error {
	remedy, dashes := flagHelp(cmd), "-"
	if long {
		dashes = "--"
	}
	known := flagNames(cmd)
	if cmd.HasSubCommands() {
		known = append(known, flagNames(cmd.Root())...)
	}
	builtIn := name == "help" || (name == "version" && !cmd.HasParent())
	switch {
	case len(name) == 1:
	case cmd.Name() == "agent" && consulAgentFlags[name] != "":
		remedy = consulAgentFlags[name]
	case name == cmd.Name() && strings.HasPrefix(cmd.CommandPath(), "holdfast migrate "):
		remedy = "usage: " + cmd.UseLine()
	case name == "detailed" && cmd.CommandPath() == "holdfast kv get":
		remedy = "use --json to see the key's revision (ModifyIndex), flags and session"
	case !long && (slices.Contains(known, name) || cmd.Flag(name) != nil || builtIn):
		remedy = "write --" + name + ", with two dashes"
	default:
		remedy = DidYouMean(name, known, "--", remedy)
	}
	return problem.New(remedy, "%s has no flag %s%s", cmd.CommandPath(), dashes, name)
}

func flagNames(cmd *cobra.Command) []string {
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	return names
}

// badValue returns an error that describes the values that f accepts. source names the flag,
// environment variable or configuration key that had the invalid value.
func badValue(source, value string, f *pflag.Flag, err error) error {
	what := map[string]string{
		"int":      "a whole number",
		"uint64":   "a whole number from 0 to 18446744073709551615",
		"float64":  "a number",
		"bool":     "true or false",
		"duration": "a duration such as 5s or 2m30s",
	}[f.Value.Type()]
	if what == "" {
		if errors.As(err, new(*strconv.NumError)) {
			what = "a whole number"
		} else if errors.As(err, new(*csv.ParseError)) {
			what = "a comma-separated list without stray quotes"
		} else {
			what = err.Error()
		}
	}
	return problem.New("use "+strings.TrimPrefix(what, "it must be "), "%s=%q is not valid", source, value)
}

// ByteSize is a flag value that counts bytes, such as 65536, 64KiB, 64K or 1MiB.
type ByteSize int64

var byteUnits = []struct {
	name string
	size ByteSize
}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"G", 1 << 30}, {"M", 1 << 20}, {"K", 1 << 10}, {"B", 1}}

// String formats the size in the largest unit that divides it evenly.
func (b *ByteSize) String() string { return fmt.Sprint(*b) }

// Format implements fmt.Formatter. It prints the size with its unit, such as 64KiB. It has a value
// receiver so that a ByteSize prints the same way as a *ByteSize.
func (b ByteSize) Format(s fmt.State, _ rune) {
	for _, u := range byteUnits[:3] {
		if b != 0 && b%u.size == 0 {
			_, _ = fmt.Fprintf(s, "%d%s", int64(b/u.size), u.name)
			return
		}
	}
	_, _ = fmt.Fprintf(s, "%d", int64(b))
}

// Set parses a size.
func (b *ByteSize) Set(text string) error {
	number, size := strings.TrimSpace(text), ByteSize(1)
	for _, u := range byteUnits {
		if n, ok := strings.CutSuffix(strings.ToLower(number), strings.ToLower(u.name)); ok {
			number, size = strings.TrimSpace(n), u.size
			break
		}
	}
	n, err := strconv.ParseUint(number, 10, 63)
	if err != nil || n > uint64(math.MaxInt64/size) {
		return errors.New("it must be a size such as 65536, 512KiB or 1MiB")
	}
	*b = ByteSize(n) * size
	return nil
}

// Type returns the name of the flag's type for help texts.
func (*ByteSize) Type() string { return "size" }

// TTLFlag is a flag that holds the TTL of a key. It is zero unless it was given.
type TTLFlag time.Duration

// Set implements pflag.Value.
func (f *TTLFlag) Set(text string) error {
	ttl, err := units.ParseDuration(text)
	if err != nil || command.CheckTTL(ttl) != nil {
		return errors.New("a duration from 1s to 10 years, such as 90s, 12h or 30d")
	}
	*f = TTLFlag(ttl)
	return nil
}

// String implements pflag.Value.
func (f *TTLFlag) String() string { return command.FormatTTL(time.Duration(*f)) }

// Type implements pflag.Value.
func (*TTLFlag) Type() string { return "span" }

// FlagValues returns the elements of a list flag, or the only value of any other flag.
func FlagValues(f *pflag.Flag) []string {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return list.GetSlice()
	}
	return []string{f.Value.String()}
}

// IsEmptyFlag reports whether a flag has no value, or an empty one.
func IsEmptyFlag(f *pflag.Flag) bool {
	values := FlagValues(f)
	return len(values) == 0 || slices.Contains(values, "")
}

// AddAllowClearing adds the flag that confirms an empty value for one of flagsThatClearSettings.
func AddAllowClearing(cmd *cobra.Command) {
	cmd.Flags().Bool("allow-empty", false, "confirm that a flag with an empty value is meant to clear its setting")
}

// SetIfGiven sets a field to a flag's value if the flag is on the command line.
func SetIfGiven[T any](cmd *cobra.Command, flag string, field *T, value T) {
	if cmd.Flags().Changed(flag) {
		*field = value
	}
}

// AllSet reports whether at least one boolean flag is named, and all of them are set.
func AllSet(cmd *cobra.Command, flags ...string) bool {
	return len(flags) > 0 && !slices.ContainsFunc(flags, func(name string) bool {
		set, _ := cmd.Flags().GetBool(name)
		return !set
	})
}

// GivenFlags returns those of the named flags that are on the command line, with their dashes.
func GivenFlags(cmd *cobra.Command, names ...string) (given []string) {
	for _, name := range names {
		if cmd.Flags().Changed(name) {
			given = append(given, "--"+name)
		}
	}
	return given
}

// HasEmptySegment reports whether name has two slashes in a row. The slashes of a URL do not count.
func HasEmptySegment(name string) bool {
	return strings.Contains(strings.ReplaceAll(name, "://", ":"), "//")
}

// AddFilterFlags adds the flags that select the files of a directory.
func AddFilterFlags(cmd *cobra.Command, f *keydir.Filter) {
	cmd.Flags().BoolVar(&f.Hidden, "hidden", false, "include names that begin with a dot, except .git")
	cmd.Flags().StringArrayVar(&f.Exclude, "exclude", nil, "`pattern` of names to leave out and never delete, such as '*.md'; can be repeated")
}
