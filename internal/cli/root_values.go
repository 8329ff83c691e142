package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// valuePrinters lists the commands that print values, each with the flags that must all be set for that.
// It omits those that use cliutil.WriteOutput, which protects their output.
var valuePrinters = flagsByCommand{
	"kv get": nil, "kv history": nil, "kv watch": nil, "kv incr": nil, "txn": nil,
	"kv list": {"long", "json"}, "kv tree": {"values"}, "kv load": {"diff"}, "kv sync": {"diff"},
	"undo": nil, "restore": nil, "snapshot restore": nil, "journal recover": nil,
}

// protectPrintedValues calls cliutil.ProtectValues if cmd can print values.
func protectPrintedValues(cmd *cobra.Command) {
	flags, prints := valuePrinters[strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")]
	if prints && (flags == nil || cliutil.AllSet(cmd, flags...)) && !cliutil.AllSet(cmd, "keys") {
		cliutil.ProtectValues(cmd)
	}
}
