package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// rejectEmptyFlags rejects a flag that is on the command line with an empty value, unless that has a meaning. The usual
// cause is an unset shell variable, and the command would then run as if the flag were absent.
func rejectEmptyFlags(cmd *cobra.Command) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if err == nil && f.Changed && isEmpty(f) && !mayBeEmpty(cmd, f.Name) {
			err = refuse("give it a value, or leave it out", "--%s is empty", f.Name)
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

// mayBeEmpty reports whether an empty value of a flag means something: no credential, no text, all keys, or the removal
// of a setting.
func mayBeEmpty(cmd *cobra.Command, flag string) bool {
	switch strings.TrimPrefix(cmd.CommandPath(), "holdfast ") {
	case "agent", "rejoin": // deployment templates pass every setting, and empty turns one off
		return true
	case "acl token update", "acl role put":
		return true
	case "backup set":
		if flag == "recipient" {
			return true
		}
	case "kv watch": // a script that resumes has no position on its first run
		if flag == "after" {
			return true
		}
	}
	// The suffixes also match the flags for other clusters, such as --to-token.
	return slices.ContainsFunc([]string{
		"token", "token-file", "ca-file", "ca-path", "client-cert", "client-key", "tls-server-name", "identity-file",
		"http-addr", "reason", "description", "prefix", "separator",
	}, func(name string) bool { return flag == name || strings.HasSuffix(flag, "-"+name) })
}
