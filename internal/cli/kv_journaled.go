package cli

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// journaledFlags make a command wait until journals have its writes on disk.
type journaledFlags struct {
	journals string
	wait     time.Duration
}

func (f *journaledFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.journals, "journaled", "", "journals that must have the write on disk: a,b for both, or 2:a,b,c for any two")
	cmd.Flags().DurationVar(&f.wait, "wait", 0, "maximum time to wait for --journaled (default 5s)")
}

// options returns the options of the write, which are none without --journaled.
func (f *journaledFlags) options(cmd *cobra.Command) ([]client.WriteOption, error) {
	switch waits := cmd.Flags().Changed("wait"); {
	case waits && f.journals == "":
		return nil, problem.New("add --journaled, or remove --wait", "--wait only applies to --journaled")
	case waits && f.wait <= 0:
		return nil, problem.New("use a duration such as 5s", "--wait must be positive, not %v", f.wait)
	case f.journals == "":
		return nil, nil
	}
	need, list := 0, f.journals
	if count, rest, ok := strings.Cut(list, ":"); ok {
		n, err := strconv.Atoi(count)
		if err != nil || n < 1 {
			return nil, problem.New("use a,b for both journals, or 2:a,b,c for any two", "--journaled %q does not begin with a number of journals", f.journals)
		}
		need, list = n, rest
	}
	return []client.WriteOption{client.Journaled(need, f.wait, strings.Split(list, ",")...)}, nil
}

// checkWrite calls check with the metadata of a single write.
func (f *journaledFlags) checkWrite(meta client.Meta) error {
	a := command.Awaited{Await: command.AwaitDone, Journaled: meta.Journaled}
	if meta.AwaitTimeout {
		a.Await = command.AwaitTimeout
	}
	return f.check(a, meta.Index)
}

// check returns an error unless the node has confirmed that the journals have the writes up to index.
func (f *journaledFlags) check(a command.Awaited, index uint64) error {
	if f.journals == "" || a.Await == command.AwaitDone {
		return nil
	}
	unconfirmed := command.Error{Code: command.ErrRevisionNotReached.Code, Message: "confirmed by " + cmp.Or(a.Journaled, "no journal")}
	return problem.New("check holdfast journals, and that the node's version supports waiting for journals",
		"the write is committed at index %d, but --journaled %s is not satisfied: %w", index, f.journals, &unconfirmed)
}
