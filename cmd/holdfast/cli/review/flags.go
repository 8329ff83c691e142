package review

import (
	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
)

// Released maps each released flag of a command to the kinds that it accepts, which may be none. Strict mode refuses
// only the kinds in this map, because it must not stop a script that a release let pass. The empty name lists the kinds
// that strict mode refused without offering a flag.
type Released map[string]command.EffectKinds

// allowValue is the value of --allow.
type allowValue struct {
	kinds    command.EffectKinds
	released Released
}

// Set implements pflag.Value.
func (v *allowValue) Set(list string) error {
	kinds, err := command.ParseEffectKinds(list)
	v.kinds = v.kinds.With(kinds...)
	return err
}

// String implements pflag.Value.
func (v *allowValue) String() string { return v.kinds.String() }

// Type implements pflag.Value.
func (*allowValue) Type() string { return "kinds" }

// AddFlags gives cmd the flag --allow, and as hidden aliases those released flags that it does not have yet.
// Call it after the command's own flags are defined. Several calls add up.
func AddFlags(cmd *cobra.Command, released Released) {
	fs := cmd.Flags()
	if fs.Lookup("allow") == nil {
		fs.Var(&allowValue{released: Released{}}, "allow", "kinds of effects to accept, such as expose,withdraw")
		fs.Lookup("allow").DefValue = ""
	}
	all := allowOf(cmd).released
	for name, kinds := range released {
		all[name] = all[name].With(kinds...)
		if name != "" && fs.Lookup(name) == nil {
			fs.Bool(name, false, "alias of --allow "+kinds.String())
			fs.Lookup(name).Hidden = true
		}
	}
}

func allowOf(cmd *cobra.Command) *allowValue { return cmd.Flags().Lookup("allow").Value.(*allowValue) }

// Allowed returns the kinds that the flags of cmd accept. Scripts pass --yes everywhere, so it accepts none.
func Allowed(cmd *cobra.Command) command.EffectKinds {
	v := allowOf(cmd)
	allowed := v.kinds
	for name, kinds := range v.released {
		if name != "yes" && cliutil.AllSet(cmd, name) {
			allowed = allowed.With(kinds...)
		}
	}
	return allowed
}

// refusedIfStrict reports whether a release refused effects of this kind in strict mode.
func refusedIfStrict(cmd *cobra.Command, kind command.EffectKind) bool {
	released := allowOf(cmd).released
	if released["yes"].Has(kind) && cliutil.AllSet(cmd, "yes") {
		return false
	}
	for _, kinds := range released {
		if kinds.Has(kind) {
			return true
		}
	}
	return false
}
