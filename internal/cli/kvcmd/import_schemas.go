package kvcmd

import (
	"errors"
	"io"
	"math"
	"os"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/kvexport"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// checkSchemas validates the values in f, so that the import does not stop halfway. It leaves all other errors
// to the import, which retries them or says how far it got. The leader validates each write in any case.
func (k *importCheck) checkSchemas(f *os.File) error {
	if f == nil || k.skipped {
		return nil
	}
	err := k.c.ValidateValues(k.cmd.Context(), k.prefix, func(yield func(string, []byte) bool) {
		for p, err := range kvexport.ParsePairs(io.NewSectionReader(f, 0, math.MaxInt64)) {
			if err != nil || !p.Ephemeral && !yield(p.Key, p.Value) {
				return
			}
		}
	})
	if errors.Is(err, command.ErrSchemaViolation) {
		return problem.New("correct or remove that record, and import the file again", "nothing was imported: %w", err)
	}
	return nil
}
