package backupcmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// LocationHelp describes the forms of a journal's location.
const LocationHelp = "a directory, or s3://bucket/prefix[?endpoint=URL&region=NAME&profile=NAME]"

// spanFlag is a duration flag that also accepts days, such as 30d.
type spanFlag time.Duration

func (*spanFlag) Type() string { return "span" }

func (f *spanFlag) String() string {
	if *f == 0 {
		return ""
	}
	return time.Duration(*f).String()
}

func (f *spanFlag) Set(text string) error {
	d, err := units.ParseSpan(text)
	if err != nil {
		return errors.New("a duration such as 90m, 12h or 30d")
	}
	*f = spanFlag(d)
	return nil
}

// positiveFlag is an integer flag that rejects 0, so that 0 can mean that the flag is absent.
type positiveFlag uint64

func (*positiveFlag) Type() string { return "uint" }

func (f *positiveFlag) String() string { return strconv.FormatUint(uint64(*f), 10) }

func (f *positiveFlag) Set(text string) error {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n == 0 {
		return errors.New("a positive whole number")
	}
	*f = positiveFlag(n)
	return nil
}

// JournalFlags hold the location of a journal and its encryption keys.
type JournalFlags struct {
	Location, IdentityFile string
	recipients             []string
	Timeline               uint64
	// ReadOnly keeps Open from writing to the location.
	ReadOnly bool
}

// AddTimeline adds --timeline to cmd.
func (f *JournalFlags) AddTimeline(cmd *cobra.Command) {
	cmd.Flags().Var((*positiveFlag)(&f.Timeline), "timeline", "timeline of the backup or journal to use, as listed by \"holdfast backup journal verify\"")
}

// AddIdentity adds --identity-file to cmd.
func (f *JournalFlags) AddIdentity(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.IdentityFile, "identity-file", "", "file with the secret age key of an encrypted backup or journal")
}

func (f *JournalFlags) addRecipients(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&f.recipients, "recipient", nil, "public age keys to encrypt the journal for")
}

// IsSnapshotFile reports whether the location is a file or standard input, and so not a journal.
func (f *JournalFlags) IsSnapshotFile() bool {
	info, err := os.Stat(f.Location)
	return f.Location == "-" || (err == nil && !info.IsDir())
}

func (f *JournalFlags) locate() (journal.Store, error) {
	s, err := journal.Locate(f.Location)
	if err != nil {
		return nil, problem.New("specify "+LocationHelp, "invalid journal location: %w", err)
	}
	return s, nil
}

// forWriting returns the journal's store and the recipients to encrypt for. If the location is a
// directory, it is created.
func (f *JournalFlags) forWriting(cmd *cobra.Command) (journal.Store, journal.Recipients, error) {
	recipients, err := journal.ParseRecipients(f.recipients)
	if err != nil {
		return nil, nil, problem.New("generate a key with holdfast backup journal keygen", "--recipient: %w", err)
	}
	s, err := f.locate()
	if dir, ok := s.(journal.Dir); ok {
		if err := cliutil.CheckOutsideDataDir(string(dir)); err != nil {
			return nil, nil, err
		}
		if err := dir.Make(); err != nil {
			return nil, nil, problem.New("create or mount the parent directory, and check its permissions", "%w", err)
		}
	}
	return s, recipients, err
}

// Open opens the journal for reading.
func (f *JournalFlags) Open(ctx context.Context) (*journal.Reader, error) {
	s, err := f.locate()
	if err != nil {
		return nil, err
	}
	ids, err := journal.ReadIdentities(f.IdentityFile)
	if err != nil {
		return nil, problem.New("check --identity-file", "%w", err)
	}
	open := journal.Open
	if f.ReadOnly {
		open = journal.OpenReadOnly
	}
	r, err := open(ctx, s, ids)
	if err != nil {
		remedy := "check the location"
		if errors.Is(err, os.ErrPermission) {
			remedy += ", and its permissions or credentials"
		}
		return nil, cliutil.WithStatus(cliutil.ExitUnavailable, problem.New(remedy, "cannot read the backup or journal: %w", err))
	}
	r.Timeline = f.Timeline
	return r, nil
}

// newJournalCommand returns the command "holdfast backup journal".
func newJournalCommand() *cobra.Command {
	var (
		conn        cliutil.Conn
		files       JournalFlags
		repair, yes bool
		override    bool
		cfg         = journal.Config{Interval: journal.DefaultInterval, BaseEvery: journal.DefaultBaseEvery}
	)
	cmd := &cobra.Command{
		Use:   "journal --name NAME --to LOCATION",
		Short: "Record every change to a directory or object store",
		Long: `Write every change of a cluster to a directory or an object store until
interrupted, so that "holdfast restore" can restore any point in time. The
writer resumes where the files end, uses any node in --http-addr that responds,
and reports its progress to the cluster (see "holdfast backup journals").

A location belongs to one journal of one cluster. Changing the name, shortening
--keep or turning off encryption requires --override.

The writer does not start on a corrupt journal. With --repair, the command lists
the files to quarantine, asks for confirmation, quarantines them and exits.`,
		Example: `  holdfast backup journal --name offsite --to s3://backups/journal --keep 30d
  holdfast backup journal --repair --to /srv/journal`,
	}

	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		switch {
		case cmd.Flags().NFlag() == 0:
			return cmd.Help()
		case files.Location == "":
			return problem.New("specify "+LocationHelp, "--to is missing")
		case repair:
			// The writer's other flags are accepted, so that --repair can be added to its command line.
			if unused := cliutil.GivenFlags(cmd, "override", "json"); len(unused) > 0 {
				return problem.New("remove it", "%s has no effect with --repair", unused[0])
			}
			return repairJournal(cmd, &files, yes)
		case command.CheckJournalName(cfg.Name) != nil || cfg.Name == command.BackupJournal:
			return problem.New("use 1 to 64 letters, digits, dots, dashes and underscores; the name \"backup\" is reserved",
				"--name %q is not a valid journal name", cfg.Name)
		}
		if err := checkRetention(cfg.Keep, cfg.BaseEvery); err != nil {
			return err
		}

		c, err := conn.Open()
		if err != nil {
			return err
		}
		if cfg.Store, cfg.Recipients, err = files.forWriting(cmd); err != nil {
			return err
		}
		cfg.IdentityFile = files.IdentityFile

		if err := checkEncryption(cmd, &cfg); err != nil {
			return err
		}
		if err := checkCanFollow(cmd.Context(), c, &files, &cfg); err != nil {
			return err
		}
		if err := checkCanClaim(cmd, &cfg, override, yes); err != nil {
			return err
		}
		warnOfMovedJournal(cmd, c, &cfg)

		cfg.Source, cfg.Log = c, hclog.New(&hclog.LoggerOptions{Name: cfg.Name, Output: cmd.ErrOrStderr(), JSONFormat: conn.JSON})
		cfg.Log.Info("following", "nodes", strings.Join(c.Addresses(), ","), "to", files.Location)
		w := journal.NewWriter(cfg)
		w.Run(cmd.Context())
		ack, _ := w.Status()
		cfg.Log.Info("stopped", "revision", ack.Durable.Revision)
		return nil
	}

	conn.Add(cmd)
	files.addRecipients(cmd)
	files.AddIdentity(cmd)
	flags := cmd.Flags()
	flags.StringVar(&cfg.Name, "name", "", "name of the journal, as used by \"holdfast backup journals\" and --journaled")
	flags.StringVar(&files.Location, "to", "", "location of the journal: "+LocationHelp)
	flags.Var((*spanFlag)(&cfg.Interval), "interval", "interval between writes to the journal, unless a client is waiting for one")
	flags.Var((*spanFlag)(&cfg.BaseEvery), "base-every", "interval between base snapshots; a restore replays the changes since the last one")
	flags.Var((*spanFlag)(&cfg.Keep), "keep", "retention period, such as 30d (default: forever)")
	flags.BoolVar(&repair, "repair", false, "quarantine corrupt and unusable files, then exit")
	flags.BoolVar(&override, "override", false, "allow taking over another journal's location, shortening retention or turning off encryption")
	flags.BoolVar(&yes, "yes", false, "skip the confirmation prompt for --repair or --override")
	return cliutil.Group(cmd, newJournalVerify(), newJournalPrint(), newJournalRecover(), newJournalWrite(), newJournalKeygen(), newJournalForget())

}

// checkRetention objects to a retention such as 6m that was probably meant in months. A deliberately short
// retention comes with frequent base snapshots.
func checkRetention(keep, baseEvery time.Duration) error {
	if keep < time.Minute || keep >= time.Hour || baseEvery <= time.Hour {
		return nil
	}
	return problem.New("give the retention in days, such as 180d, or set --base-every to 1h or less",
		"--keep is only %v, because m means minutes, not months", keep)
}

// warnOfMovedJournal warns if the journal had another location, which cannot show that it is incomplete.
func warnOfMovedJournal(cmd *cobra.Command, c *client.Client, cfg *journal.Config) {
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.AdviceTimeout)
	defer cancel()
	all, _ := c.Journals(ctx) // the token may not be allowed to list journals
	for _, j := range all {
		if j.Name == cfg.Name && j.Location != "" && j.Location != cfg.Store.String() {
			cliutil.Warnf(cmd, "journal %s was written to %s until now; a recovery from there would lack all later writes", j.Name, j.Location)
		}
	}
}

// checkCanFollow fails at startup for problems that retrying would not fix, such as a corrupt
// journal or a token without the needed rights. An unreachable cluster is not an error, because the
// writer waits for it.
func checkCanFollow(ctx context.Context, c *client.Client, files *JournalFlags, cfg *journal.Config) error {
	r, err := files.Open(ctx)
	if err != nil {
		return err
	}
	defer r.Close()
	if err := cmp.Or(r.Err(), r.VerifyNewest(ctx)); err != nil {
		if errors.Is(err, command.ErrJournal) {
			report := *cfg
			ctx, cancel := context.WithTimeout(ctx, reportLimit)
			defer cancel()
			report.Source = c
			journal.ReportBroken(ctx, report, r, err)
		}
		return err
	}
	all, _ := c.Journals(ctx) // the token may not be allowed to list journals
	for _, j := range all {
		if j.Name == cfg.Name && j.SilentSeconds < 3 && j.Location != "" && j.Location != cfg.Store.String() {
			return problem.New("use another --name", "a journal named %s is already writing to %s", j.Name, j.Location)
		}
	}
	// The journal is new, so test the token with a position that belongs to no cluster.
	if len(r.Spans) == 0 {
		if _, err := c.JournalChanges(ctx, command.PointInTime{Cluster: "none", Revision: 1, Lineage: "none"}); errors.Is(err, command.ErrForbidden) {
			return err
		}
		return nil
	}
	if _, err := c.JournalChanges(ctx, r.Spans[len(r.Spans)-1].Last); errors.Is(err, command.ErrJournal) || errors.Is(err, command.ErrForbidden) {
		return err
	}
	return nil
}

// checkCanClaim rejects a location that has another owner or a stronger policy, unless the operator
// overrides that.
func checkCanClaim(cmd *cobra.Command, cfg *journal.Config, override, yes bool) error {
	if override {
		cfg.Override = rand.Text()
	}
	var conflict *journal.ConflictError
	switch err := journal.CheckLocation(cmd.Context(), cfg.Store, cfg.Policy("")); {
	case !errors.As(err, &conflict):
		return err
	case !override || !conflict.Overridable:
		return problem.New(conflict.Remedy(), "%w", err)
	}
	cmd.PrintErrln(cliutil.Printable(conflict.Reason))
	return cliutil.Confirm(cmd, !cliutil.MustConfirm(cmd, yes), "override this check")
}

func newJournalKeygen() *cobra.Command {
	return &cobra.Command{
		Use:   "keygen FILE",
		Short: "Generate an encryption key for a backup or journal",
		Long: `Write a new secret age key to FILE, and print its public key. Use the public key
as --recipient to encrypt, and FILE as --identity-file to decrypt.`,
		Example: `  holdfast backup journal keygen backup.key`,
		Args:    cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "-" {
				return problem.New("name a file, such as backup.key", "the secret key cannot go to standard output, which gets the public key")
			}
			if err := cliutil.CheckOutsideDataDir(args[0]); err != nil {
				return err
			}
			secret, public, err := journal.NewKey()
			if err != nil {
				return err
			}
			if err := cliutil.CreateSecretFile(args[0], fmt.Sprintf("# public key: %s\n%s\n", public, secret)); err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), public)
			return err
		},
	}
}

func newJournalForget() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "forget NAME",
		Short:   "Remove a stopped journal from the cluster's list",
		Example: `  holdfast backup journal forget offsite`,
		Args:    cliutil.Args(1, 1),
	}
	review.AddFlags(cmd)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		if err := review.Run(cmd, "", func(ctx context.Context) error { return c.ForgetJournal(ctx, args[0]) }); err != nil {
			return err
		}
		return conn.Line(cmd, struct{ Forgotten string }{args[0]}, "removed journal %s from the list; its files are kept", args[0])
	})
}

// newJournalsCommand returns the command "holdfast backup journals".
func newJournalsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "journals",
		Short:   "List journals and their lag",
		Example: `  holdfast backup journals`,
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		all, err := c.Journals(cmd.Context())
		if err != nil {
			return err
		}
		if len(all) == 0 {
			return conn.Line(cmd, all, "no journals; start one with holdfast backup journal or holdfast backup set")
		}
		rows := [][]string{{"NAME", "STATE", "REVISION", "LAG", "OLDEST", "SIZE", "LOCATION", "PROBLEM"}}
		for _, j := range all {
			row := []string{j.Name, display.State(j.State), "", "", "", "", j.Location, j.Problem}
			if j.Outdated {
				cliutil.Warner(cmd)("the writer of journal " + j.Name + " runs an older release than the cluster; upgrade it")
			}
			if j.Lag >= 0 {
				copy(row[2:], []string{fmt.Sprint(j.Durable.Revision), journalLag(&j), display.Time(j.Oldest), units.Bytes(j.Bytes)})
			}
			rows = append(rows, row)
		}
		return display.WideTable(cmd, conn, all, rows, 0)
	})
}

func journalLag(j *command.Journal) string {
	return fmt.Sprintf("%d (%s)", j.Lag, display.Seconds(j.LagSeconds))
}

const addRecipient = "add --recipient with the public key"

// checkEncryption reports the unencrypted files of an encrypted journal, and an identity file that matches no recipient.
func checkEncryption(cmd *cobra.Command, cfg *journal.Config) error {
	if len(cfg.Recipients) == 0 {
		if cfg.IdentityFile == "" {
			return nil
		}
		// After encryption has been turned off, the writer needs the identity for the older files.
		if c, err := journal.List(cmd.Context(), cfg.Store); err == nil && c.HasEncrypted() {
			return nil
		}
		return problem.New(addRecipient+", or remove --identity-file",
			"the journal is not encrypted, because --identity-file only decrypts")
	}
	if c, err := journal.List(cmd.Context(), cfg.Store); err == nil && !c.EncryptedSince(time.Now()).IsZero() {
		cliutil.Warner(cmd)("the journal keeps unencrypted files from before it was encrypted, until --keep expires them; to remove them sooner, move to a new location and delete this one")
	}
	if err := cfg.CheckIdentity(); err != nil {
		return problem.New("check --recipient and --identity-file", "%w", err)
	}
	return nil
}
