package kvcmd

import (
	"errors"
	"io"
	"math"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/kvexport"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// checkSchemas validates the input, so that the import does not stop halfway. It copies a pipe to a file only if a
// schema may apply. It leaves the node's other errors to the import, which retries them or says how far it got.
func (k *importCheck) checkSchemas(in *cliutil.Source) error {
	if k.skipped {
		return nil
	}
	var spoolErr error
	err := k.c.ValidateValues(k.cmd.Context(), k.prefix, func(yield func(string, []byte) bool) {
		if spoolErr = in.Spool(k.cmd); spoolErr != nil {
			return
		}
		for p, err := range kvexport.ParsePairs(io.NewSectionReader(in.File(), 0, math.MaxInt64)) {
			if err != nil || (!p.Ephemeral && !yield(p.Key, p.Value)) {
				return
			}
		}
	})
	if errors.Is(err, command.ErrSchemaViolation) {
		return problem.New("correct or remove that record, and import the file again", "nothing was imported: %w", err)
	}
	return spoolErr
}
