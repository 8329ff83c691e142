package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/command"
)

// rejectEmptyJobFlags rejects a text flag that was given an empty value, which is usually an unset shell variable. Such
// a flag would otherwise have no effect. A prefix may be empty, and so may some values of a flag that is given once for
// each store. --reason and the connection flags follow the rules of all commands.
func rejectEmptyJobFlags(cmd *cobra.Command, _ []string) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		exempt := strings.HasSuffix(f.Name, "prefix") || f.Name == "reason" || cmd.Root().Flags().Lookup(f.Name) != nil
		if !exempt && strings.Join(values, "") == "" {
			err = refuse("give it a value, or leave it out", "--%s is empty", f.Name)
		}
	})
	return err
}

// rejectGiven returns an error for the first of the named flags that is on the command line. why completes the sentence
// "--flag has no effect ...".
func rejectGiven(cmd *cobra.Command, why string, names ...string) error {
	for _, name := range names {
		if cmd.Flags().Changed(name) {
			return refuse("leave it out", "--%s has no effect %s", name, why)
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

// rejectUnused rejects the side's flags that none of a job's stores would use.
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
