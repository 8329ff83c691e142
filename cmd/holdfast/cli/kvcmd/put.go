package kvcmd

import (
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
type, such as number or Boolean, if the new value has that type too.`,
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
			value, err := valueOf(cmd, args[1])
			if err != nil {
				return err
			}

			c, err := conn.Open()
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

// run writes the value. It reads the key first only if the value could keep the key's type. That read is local, and a
// check-and-set proves that it was current, so the put normally needs the leader only once.
func (p *keyPut) run(flags uint64) (bool, client.Meta, error) {
	if p.cmd.Flags().Changed("flags") || !document.DependsOnType(p.key, p.value) || (p.cas != nil && *p.cas == 0) {
		return p.write(flags, p.cas)
	}
	for attempt, mode := 0, client.Stale(); ; attempt, mode = attempt+1, client.Consistent() {
		old, _, err := p.c.Get(p.cmd.Context(), p.key, mode)
		switch {
		case err == nil || errors.Is(err, command.ErrKeyNotFound):
		case cliutil.IsUnreadable(err):
			return p.write(0, p.cas)
		default:
			return false, client.Meta{}, err
		}

		cas, isLast := p.cas, p.cas != nil || attempt == maxTypedAttempts
		if !isLast {
			cas = &old.ModifyRevision
		} else if attempt == 0 && old.ModifyRevision != *cas { // The replica may be behind.
			continue
		}
		flags, lost := document.KeepType(old, p.value)
		ok, meta, err := p.write(flags, cas)
		if ok && lost != "" {
			cliutil.Warnf(p.cmd, "%s is now a string, because the value does not have its old type (%s); "+
				"to store a number, a Boolean or null, add --flags %d", p.key, lost, document.PlainFlags)
		}
		if ok || err != nil || isLast {
			return ok, meta, err
		}
	}
}

func (p *keyPut) write(flags uint64, cas *uint64) (bool, client.Meta, error) {
	opts := append(slices.Clone(p.opts), client.Flags(flags))
	if cas != nil {
		opts = append(opts, client.CAS(*cas))
	}
	return p.c.Put(p.cmd.Context(), p.key, p.value, opts...)
}
