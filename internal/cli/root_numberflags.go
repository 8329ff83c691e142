package cli

import (
	"regexp"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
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
