package kvcmd

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newKVPut() *cobra.Command {
	var (
		conn       cliutil.Conn
		waits      consistency.WaitFlags
		cas, flags uint64
		ttl        cliutil.TTLFlag
	)
	cmd := &cobra.Command{
		Use:   "put KEY VALUE",
		Short: "Set the value of a key",
		Long: `Set the value of a key. VALUE is the value itself, @FILE to read it from a file,
or "-" to read it from standard input. When the command succeeds, the write is
on disk at a majority of the voters.

With --ttl, the cluster deletes the key after that time, unless it is written
again or renewed with "holdfast kv renew". A put replaces the TTL and the flags
that the key had. But without --flags, a key from holdfast kv load keeps its
type, such as number or Boolean, and a value that does not fit is refused. To
change the type, use --flags 0 for a string, or --flags 72700001 for a number,
a Boolean or null.`,
		Example: `  holdfast kv put app/colour green
  holdfast kv put app/config @config.json

  # Create the key only if it does not exist
  holdfast kv put --cas 0 app/owner team-a

  # Write a key that expires
  holdfast kv put --ttl 60s services/web-1 10.0.0.7`,
		Args: cliutil.Args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			opts, err := waits.Options(cmd)
			if err != nil {
				return err
			}
			c, err := conn.Open()
			if err != nil {
				return err
			}
			value, err := valueOf(cmd, c, args[0], args[1])
			if err != nil {
				return err
			}

			if siterules.HasSitePlaceholder(args[0]) {
				cliutil.Warner(cmd)("{site} is stored literally in the name of a key; to reach a site, write its name instead")
			}
			p := keyPut{cmd: cmd, c: c, key: args[0], value: value, opts: append(opts, client.TTL(time.Duration(ttl)))}
			if cmd.Flags().Changed("cas") {
				p.cas = &cas
			}

			ok, meta, err := p.run(flags)
			if err == nil && ok {
				err = waits.CheckWrite(meta)
			}
			if err != nil {
				return err
			}
			if !ok {
				return reportMismatch(cmd, conn, c, args[0], cas, meta)
			}
			return reportWrite(cmd, conn, fmt.Sprintf("set %s", args[0]), meta)
		},
	}

	conn.Add(cmd)
	conn.AddReason(cmd)
	waits.Add(cmd)
	cmd.Flags().Uint64Var(&cas, "cas", 0, "revision (ModifyIndex) that the key must have for a check-and-set; 0 means that it must not exist")
	review.AddFlags(cmd)
	cmd.Flags().Uint64Var(&flags, "flags", 0, "application-defined number to store with the value")
	cmd.Flags().Var(&ttl, "ttl", "time after which the key expires, such as 60s or 7d (default: never)")
	return cmd
}

// maxTypedAttempts limits the check-and-sets with which a put keeps a type, so that a busy key cannot starve it.
const maxTypedAttempts = 4

// keyPut is one run of kv put.
type keyPut struct {
	cmd   *cobra.Command
	c     *client.Client
	key   string
	value []byte
	cas   *uint64 // nil without --cas
	opts  []client.WriteOption
}

// run writes the value. It first reads the key's type from the local replica. A check-and-set proves that the type is current, so
// the put normally needs the leader only once.
func (p *keyPut) run(flags uint64) (bool, client.Meta, error) {
	if p.cmd.Flags().Changed("flags") || (p.cas != nil && *p.cas == 0) {
		if flags == document.PlainFlags { // as the refusal advises
			p.value = bytes.TrimRight(p.value, "\r\n")
		}
		return p.write(p.value, flags, p.cas)
	}
	for attempt, mode := 0, client.Stale(); ; attempt, mode = attempt+1, client.Consistent() {
		old, _, err := p.c.Get(p.cmd.Context(), p.key, mode)
		switch {
		case err == nil || errors.Is(err, command.ErrKeyNotFound):
		case cliutil.IsUnreadable(err):
			return p.write(p.value, 0, p.cas)
		default:
			return false, client.Meta{}, err
		}

		value, flags, err := document.Fit(old, p.value)
		isOutdated := p.cas != nil && old.ModifyRevision != *p.cas
		switch {
		case attempt == 0 && (err != nil || isOutdated): // The replica may be behind.
			continue
		case err != nil && !isOutdated:
			return false, client.Meta{}, problem.New(misfitRemedy, "nothing was written, because %w", err)
		case p.cas != nil, attempt >= maxTypedAttempts,
			attempt > 0 && !document.HasType(old.Flags) && !document.LooksTyped(string(bytes.TrimSpace(value))):
			return p.write(value, flags, p.cas)
		}
		ok, meta, err := p.write(value, flags, &old.ModifyRevision)
		if errors.Is(err, command.ErrMirrored) { // A mirror forwards only plain puts.
			return p.write(value, flags, nil)
		}
		if ok || err != nil {
			return ok, meta, err
		}
	}
}

// misfitRemedy is the advice for a value that does not fit the type of its key.
var misfitRemedy = fmt.Sprintf("correct the value, or change the type: holdfast kv put --flags 0 stores a string, and --flags %d a number, a Boolean or null",
	document.PlainFlags)

func (p *keyPut) write(value []byte, flags uint64, cas *uint64) (bool, client.Meta, error) {
	opts := append(slices.Clone(p.opts), client.Flags(flags))
	if cas != nil {
		opts = append(opts, client.CAS(*cas))
	}
	return p.c.Put(p.cmd.Context(), p.key, value, opts...)
}
