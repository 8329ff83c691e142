package cli

import (
	"context"
	"errors"
	"strings"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// ifUnchanged writes a setting only if it still has the index at which it was read. While a member is
// too old for that condition, it writes the setting unconditionally.
func ifUnchanged(ctx context.Context, index uint64, write func(context.Context) error) error {
	err := write(client.WithModifyIndex(ctx, index))
	switch e, ok := errors.AsType[*client.Error](err); {
	case !ok:
	case e.Code == "changed":
		return problem.New("review it, and run the command again", "the setting has changed since this command read it: %w", err)
	case e.Code == "command_level", strings.Contains(e.Message, `Unsupported parameter "cas"`):
		return write(ctx)
	}
	return err
}
