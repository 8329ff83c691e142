package cli

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestFlags_RejectsEveryUndeclaredEmptyValue(t *testing.T) {
	root := newRoot(nil)
	eachFlag(root, func(command string, f *pflag.Flag) {
		cmd, _, _ := root.Find(strings.Fields(command))
		if flagsThatMayBeEmpty.has(cmd, f.Name) || flagsWithOwnEmptyCheck.has(cmd, f.Name) {
			return
		}
		defer func() { f.Changed = false }()
		if err := cmp.Or(cmd.ParseFlags([]string{"--" + f.Name + "="}), rejectEmptyFlags(cmd)); err == nil || !strings.Contains(err.Error(), "--"+f.Name) {
			t.Errorf("%s --%s= is not rejected by name: %v", command, f.Name, err)
		}
	})
}

func TestFlags_ClearingASettingNeedsAllowEmpty(t *testing.T) {
	for command, flags := range flagsThatClearSettings {
		for _, flag := range flags {
			for _, extra := range [][]string{nil, {"--allow-empty"}} {
				cmd, _, _ := newRoot(nil).Find(strings.Fields(command))
				args := slices.Concat([]string{"--" + flag + "="}, extra)
				if err := cmd.ParseFlags(args); err != nil {
					t.Fatal(command, err)
				}
				if err := rejectEmptyFlags(cmd); (err == nil) != (extra != nil) {
					t.Errorf("%s %q: %v", command, args, err)
				}
			}
		}
	}
}
