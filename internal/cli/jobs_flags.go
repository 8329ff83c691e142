package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// dropEmptyJobFlags treats a list flag whose values are all empty, such as --to-token "", as
// absent. Where ignoring an empty flag would be dangerous, rejectEmptyFlags has already rejected
// it.
func dropEmptyJobFlags(cmd *cobra.Command, _ []string) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if list, ok := f.Value.(pflag.SliceValue); ok && f.Value.Type() == "stringArray" && strings.Join(list.GetSlice(), "") == "" {
			f.Changed, err = false, cmp.Or(err, list.Replace(nil))
		}
	})
	return err
}

// rejectGiven returns an error for the first of the named flags that differs from its default. why
// completes the sentence "--flag has no effect ...".
func rejectGiven(cmd *cobra.Command, why string, names ...string) error {
	for _, name := range names {
		if f := cmd.Flags().Lookup(name); f != nil && f.Changed && f.Value.String() != f.DefValue {
			return problem.New("remove it", "--%s has no effect %s", name, why)
		}
	}
	return nil
}

// tlsFlags returns the names of the flags that apply only to an https address.
func (f *sideFlags) tlsFlags() []string {
	return []string{f.side + "-ca-file", f.side + "-tls-server-name", f.side + "-client-cert", f.side + "-client-key"}
}

// rejectAll rejects all of the side's flags; see rejectGiven.
func (f *sideFlags) rejectAll(cmd *cobra.Command, why string) error {
	return rejectGiven(cmd, why, append(f.tlsFlags(), f.side+"-token", f.side+"-token-file")...)
}

// rejectUnused returns an error if the user gave a credential or TLS flag that none of the stores
// would use.
func (f *sideFlags) rejectUnused(cmd *cobra.Command, stores ...command.Endpoint) error {
	if !slices.ContainsFunc(stores, func(e command.Endpoint) bool { return !e.Local() }) {
		return f.rejectAll(cmd, "on this cluster, which is reached with --token")
	}
	if !slices.ContainsFunc(stores, usesTLS) {
		return rejectGiven(cmd, "without an https address", f.tlsFlags()...)
	}
	return nil
}

func usesTLS(e command.Endpoint) bool {
	return slices.ContainsFunc(e.Addresses, func(a string) bool { return strings.HasPrefix(a, "https://") })
}
