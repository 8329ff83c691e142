package review

import (
	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
)

// allowValue is the value of --allow.
type allowValue struct {
	kinds command.EffectKinds
	// byFlag has the kinds that other flags of the command accept.
	byFlag map[string]command.EffectKinds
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

// AddFlags gives cmd the flag --allow.
func AddFlags(cmd *cobra.Command) {
	cmd.Flags().Var(&allowValue{byFlag: map[string]command.EffectKinds{}}, "allow", "kinds of effects to accept, such as expose,withdraw")
	cmd.Flags().Lookup("allow").DefValue = ""
}

// IgnoreAllow gives a command without effects a hidden --allow, because scheduled jobs pass it.
func IgnoreAllow(cmd *cobra.Command) {
	AddFlags(cmd)
	cmd.Flags().Lookup("allow").Hidden = true
}

// AcceptWith makes a boolean flag of cmd, such as --force, also accept the given kinds. Call AddFlags first.
func AcceptWith(cmd *cobra.Command, flag string, kinds ...command.EffectKind) {
	allowOf(cmd).byFlag[flag] = kinds
}

// Accept makes cmd accept a kind that its arguments state.
func Accept(cmd *cobra.Command, kind command.EffectKind) {
	allowOf(cmd).kinds = allowOf(cmd).kinds.With(kind)
}

func allowOf(cmd *cobra.Command) *allowValue { return cmd.Flags().Lookup("allow").Value.(*allowValue) }

// Allowed returns the kinds that the flags of cmd accept. Scripts pass --yes everywhere, so no command lists it with a kind.
func Allowed(cmd *cobra.Command) command.EffectKinds {
	v := allowOf(cmd)
	allowed := v.kinds
	for name, kinds := range v.byFlag {
		if cliutil.AllSet(cmd, name) {
			allowed = allowed.With(kinds...)
		}
	}
	return allowed
}
