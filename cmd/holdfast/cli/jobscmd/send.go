package jobscmd

import (
	"bufio"
	"context"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/sniff"
)

// jobFlags are the flags of every command that starts a job.
type jobFlags struct {
	conn          cliutil.Conn
	spec          command.JobSpec
	except        []string
	rate          cliutil.ByteSize
	detach, quiet bool
	yes, dryRun   bool
}

func (f *jobFlags) add(cmd *cobra.Command) {
	f.addDirect(cmd)
	cmd.Flags().StringVar(&f.spec.ID, "id", "", "name of the job (default: a random one)")
	cmd.Flags().BoolVarP(&f.detach, "detach", "d", false, "print the job's name and exit without waiting")
}

// addDirect adds the flags that also apply to commands that do the work themselves, without a job.
func (f *jobFlags) addDirect(cmd *cobra.Command) {
	f.conn.Add(cmd)
	f.conn.AddReason(cmd)
	cmd.Flags().BoolVar(&f.yes, "yes", false, cliutil.YesHelp)
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "list the keys that would be created, overwritten or deleted, without changing them")
	cmd.Flags().Bool("all", false, "confirm an empty prefix, which selects all keys")
	cmd.Flags().Bool("allow-empty", false, "accept a source without keys; a repair then deletes all of the target's keys")
	cmd.Flags().StringArrayVar(&f.except, "except", nil, "key `prefix` to exclude (repeatable)")
	cmd.Flags().Bool("allow-unmatched", false, "accept an --except prefix that matches no key")
	cmd.Flags().Var(&f.rate, "rate", "bandwidth limit in bytes per second, such as 10MiB (0 means no limit)")
	cmd.Flags().BoolVarP(&f.quiet, "quiet", "q", false, "list only the keys that need attention")
	review.AddFlags(cmd)
}

func (f *jobFlags) addMode(cmd *cobra.Command) {
	cmd.Flags().StringVar((*string)(&f.spec.Mode), "mode", "", "copy mode: keep (the default), overwrite, repair or move")
	cmd.Flags().BoolVar(&f.spec.AllowPermanent, allowPermanent, false, allowPermanentHelp)
}

func (f *jobFlags) addReplace(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.spec.Replace, "replace", false, "allow the mirror to overwrite and delete existing keys under the target's prefix")
}

// complete copies the flags into f.spec. The source of the job must already be set.
func (f *jobFlags) complete(cmd *cobra.Command) (err error) {
	f.spec.Rate, f.spec.Reason, f.spec.AllowEmpty = int64(f.rate), f.conn.Reason, cliutil.AllSet(cmd, "allow-empty")
	for _, prefix := range f.except {
		if strings.HasSuffix(prefix, "*") { // it would exclude nothing
			return problem.New("remove the *", "--except takes a prefix, and %q is a pattern", prefix)
		}
	}
	f.spec.Except, err = withoutPrefix(f.spec.From.Prefix, "--except", f.except)
	return err
}

// start starts the job on the cluster and prints its progress until it finishes. For a mirror, it
// returns when the initial copy is complete.
func (f *jobFlags) start(cmd *cobra.Command) error {
	c, err := f.conn.Open()
	if err != nil {
		return err
	}
	if err := checkExcepts(cmd, c, &f.spec); err != nil {
		return err
	}

	plan, err := client.DryRun(cmd.Context(), func(ctx context.Context) error {
		_, err := c.StartJob(ctx, f.spec)
		return err
	})
	if err != nil {
		return err
	}
	if plan.Unchecked != "" && !plan.Kinds().Has(command.EffectExpose) {
		plan.Add(openTargets(cmd.Context(), c, &f.spec)...)
	}
	noteUnfinishedSource(cmd, c, &f.spec, &plan)

	ctx, err := f.confirm(cmd, &f.spec, plan, func(r *jobReport) error { return runComparison(c, r) })
	if ctx == nil {
		return err
	}

	if f.detach {
		if err := checkDetachedSource(cmd, c, &f.spec); err != nil {
			return err
		}
	}
	job, err := c.StartJob(ctx, f.spec)
	if err != nil {
		return err
	}
	if job.Unvalidated {
		cliutil.Warner(cmd)("the target has a schema, but the mirror's keys are not validated; set the schema at the source")
	}

	if f.detach {
		if job.Kind == command.JobSend && job.From.System != "" && !job.AllowPermanent {
			cliutil.Warner(cmd)("the job leaves out any keys that end with their session, and makes those with a lease permanent; holdfast copy jobs follow " +
				job.ID + " names them")
		}
		return f.conn.Line(cmd, job, "%s", job.ID)
	}

	r := newJobReport(cmd, &f.conn, &job.JobSpec, f.quiet)
	err = r.follow(c, job.ID, func(j command.Job) bool { return j.State == command.JobFollowing })
	if job.Kind == command.JobMirror && (err == nil || err == cliutil.ErrNo) {
		if r.counts == (command.JobCounts{WireBytes: r.counts.WireBytes}) {
			r.notice("the source has no keys under %q yet", job.From.Prefix)
		}
		r.notice("job %[1]s keeps replicating changes; to finish it with both sides equal, run holdfast copy jobs switch %[1]s", job.ID)
	}
	return err
}

// newSendCommand returns the command "holdfast copy send".
func newSendCommand() *cobra.Command {
	var (
		f          jobFlags
		side       sideFlags
		to         []string
		list, file string
	)
	cmd := &cobra.Command{
		Use:   "send PREFIX --to STORE",
		Short: "Copy keys to other clusters once",
		Long: `Start a job in which a node copies the keys under PREFIX to other stores. Only
differences are transferred. --mode selects what happens at the target:

  keep       write missing keys, and list the keys that differ
  overwrite  also replace the keys that differ
  repair     also delete the keys that the source does not have
  move       like keep, then delete the source keys that all targets have

In a terminal, overwrite, repair and move list their changes and ask for
confirmation. The job continues if this command exits; see "holdfast copy jobs". The
exit status is 1 if any key was in conflict, rejected or missing, or if the
source has no keys.

` + endpointHelp,
		Example: `  holdfast copy send app/ --to https://other:8501/new/ --to-token-file token
  holdfast copy send app/ --to http://e1:8500 --to http://w1:8500 --mode overwrite`,
		Args: cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			f.spec.Kind, f.spec.From.Prefix = command.JobSend, args[0]
			if f.spec.To, err = side.endpoints(args[0], to...); err != nil {
				return err
			}

			// The credential and TLS flags are normally used only for remote stores. But to send a
			// file, the command opens its own connection to the local cluster, and uses them there
			// too.
			if file == "" || !slices.ContainsFunc(f.spec.To, command.Endpoint.Local) {
				if err := side.rejectUnused(cmd, f.spec.To...); err != nil {
					return err
				}
			}

			if cmd.Flags().Changed("keys") {
				if f.spec.Keys, err = readKeyList(cmd, list, args[0]); err != nil {
					return err
				}
			}

			if err := f.complete(cmd); err != nil {
				return err
			}
			if cmd.Flags().Changed("file") {
				return f.sendFile(cmd, file)
			}
			return f.start(cmd)
		},
	}

	f.add(cmd)
	f.addMode(cmd)
	side.add(cmd, "to")
	fs := cmd.Flags()
	fs.StringArrayVar(&to, "to", nil, "`store` to send to (repeatable)")
	fs.StringVar(&list, "keys", "", "`file` that lists the keys to send, one per line; - is standard input")
	fs.StringVar(&file, "file", "", "key export or snapshot file to send from; the command then sends the keys itself, without a job")
	fs.Uint64Var(&f.spec.FirstRevision, "first-rev", 0, "first revision whose changed keys are sent; --mode overwrite also sends deletions")
	fs.Uint64Var(&f.spec.LastRevision, "last-rev", 0, "revision at which the keys are read (default: the current one)")
	return cmd
}

func readKeyList(cmd *cobra.Command, path, prefix string) ([]string, error) {
	in, err := cliutil.OpenSource(cmd, path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.Close() }()
	text, _ := sniff.DecodeText(in)
	var keys []string
	lines := bufio.NewScanner(text)
	for lines.Scan() {
		if !utf8.Valid(lines.Bytes()) {
			return nil, problem.New(cliutil.SaveAsUTF8, "%q in --keys is not UTF-8", lines.Text())
		}
		if !strings.HasPrefix(lines.Text(), prefix) && cliutil.MayBeCredential(lines.Bytes()) {
			return nil, problem.New("check the file, and use full key names, including the source prefix",
				"key %d in --keys is not under %q, and may be a secret", len(keys)+1, prefix)
		}
		if strings.TrimSpace(lines.Text()) != "" {
			keys = append(keys, lines.Text())
		}
	}
	if err := lines.Err(); err != nil {
		return nil, problem.File(path, err)
	}
	if len(keys) == 0 {
		return nil, problem.New("omit --keys to send all keys", "%s lists no keys", path)
	}
	return withoutPrefix(prefix, "--keys", keys)
}

// rejectGiven returns an error for the first of the named flags that differs from its default. why
// completes the sentence "--flag has no effect ...".
func rejectGiven(cmd *cobra.Command, why string, names ...string) error {
	for _, name := range names {
		if f := cmd.Flags().Lookup(name); f != nil && f.Changed && f.Value.String() != f.DefValue {
			return problem.New("remove it", "--%s has no effect %s", name, why)
		}
	}
	return nil
}

// tlsFlags returns the names of the flags that apply only to an https address.
func (f *sideFlags) tlsFlags() []string {
	return []string{f.side + "-ca-file", f.side + "-tls-server-name", f.side + "-client-cert", f.side + "-client-key"}
}

// rejectAll rejects all of the side's flags; see rejectGiven.
func (f *sideFlags) rejectAll(cmd *cobra.Command, why string) error {
	return rejectGiven(cmd, why, append(f.tlsFlags(), f.side+"-token", f.side+"-token-file")...)
}

// rejectUnused returns an error if the user gave a credential or TLS flag that none of the stores
// would use.
func (f *sideFlags) rejectUnused(cmd *cobra.Command, stores ...command.Endpoint) error {
	if !slices.ContainsFunc(stores, func(e command.Endpoint) bool { return !e.Local() }) {
		return f.rejectAll(cmd, "on this cluster, which is reached with --token")
	}
	if !slices.ContainsFunc(stores, usesTLS) {
		return rejectGiven(cmd, "without an https address", f.tlsFlags()...)
	}
	return nil
}

func usesTLS(e command.Endpoint) bool {
	return slices.ContainsFunc(e.Addresses, route.Encrypted)
}
