package kvcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/termsafe"
)

// maxEditAttempts limits the writes of an edit to a key whose lock or flags keep changing.
const maxEditAttempts = 5

// editReport is the JSON output of kv edit.
type editReport struct {
	display.WriteReport
	Changed bool
}

// keyEdit is one run of kv edit.
type keyEdit struct {
	cmd   *cobra.Command
	conn  cliutil.Conn
	waits consistency.WaitFlags
	raw   bool

	c *client.Client
	// base is the record on which the edit is based. Only its Key is set if the key did not exist.
	base command.Record
	file string
}

func newKVEdit() *cobra.Command {
	var e keyEdit
	e.cmd = &cobra.Command{
		Use:   "edit KEY",
		Short: "Edit the value of a key in a text editor",
		Long: `Open the value of KEY in $VISUAL, $EDITOR or vi, and write it back when the
editor exits. A key that does not exist is created. The key keeps its flags and
its TTL, which starts again.

The write is a check-and-set, so it never overwrites a value that another client
has written in the meantime. After such a conflict, or any other failure, your
text stays in a file that the error message names.

Editors add a newline at the end of a file. It is removed again if the old value
had none, or if a new key has only one line.`,
		Example: `  holdfast kv edit app/config.yaml`,
		Args:    cliutil.Args(1, 1),
		RunE:    func(_ *cobra.Command, args []string) error { return e.run(args[0]) },
	}
	e.conn.Add(e.cmd)
	e.conn.AddReason(e.cmd)
	e.waits.Add(e.cmd)
	e.cmd.Flags().BoolVar(&e.raw, "raw", false, "store the file byte for byte, and allow binary and empty values")
	return e.cmd
}

func (e *keyEdit) run(key string) error {
	opts, err := e.waits.Options(e.cmd)
	if err != nil {
		return err
	}
	editor := cmp.Or(os.Getenv("VISUAL"), os.Getenv("EDITOR"))
	if editor == "" && !cliutil.Interactive(e.cmd) {
		return problem.New("set EDITOR, or use holdfast kv put", "no editor is set, and standard input is not a terminal")
	}
	if e.c, err = e.conn.Open(); err != nil {
		return err
	}
	defer e.c.Close()
	if e.base, err = e.current(e.cmd.Context(), key); err != nil {
		return err
	}
	if !e.raw && (!utf8.Valid(e.base.Value) || bytes.IndexByte(e.base.Value, 0) >= 0) {
		return problem.New("add --raw if your editor preserves binary data", "the value of %q is not text", key)
	}
	dir, err := os.MkdirTemp("", "holdfast-edit-") // private, because the value may be a secret
	if err != nil {
		return problem.New("check TMPDIR", "cannot create a file for the editor: %w", err)
	}
	e.file = filepath.Join(dir, editFileName(key))
	keep, err := e.editAndWrite(cmp.Or(editor, "vi"), opts)
	if !keep {
		_ = os.RemoveAll(dir)
	}
	return err
}

// current returns the record of key, or one without a revision if the key does not exist.
func (e *keyEdit) current(ctx context.Context, key string) (command.Record, error) {
	r, _, err := e.c.Get(ctx, key, client.Consistent())
	if errors.Is(err, command.ErrKeyNotFound) {
		return command.Record{Key: key}, nil
	}
	return r, err
}

// editAndWrite reports whether the file must be kept, because it may hold text that is not stored.
func (e *keyEdit) editAndWrite(editor string, opts []client.WriteOption) (keep bool, err error) {
	if err := os.WriteFile(e.file, e.base.Value, 0o600); err != nil {
		return false, problem.New("check TMPDIR", "cannot create a file for the editor: %w", err)
	}
	editorErr := runEditor(e.cmd, editor, e.file)
	saved, err := os.ReadFile(e.file)
	if err != nil {
		return true, problem.New("look for your text in "+filepath.Dir(e.file),
			"%s was not changed, because the edited file cannot be read: %w", e.base.Key, err)
	}

	// Ctrl-C in the editor has cancelled the command's context, but was not meant for this process.
	ctx, stop := signal.NotifyContext(context.WithoutCancel(e.cmd.Context()), cliutil.StopSignals()...)
	defer stop()

	value := e.valueOf(saved)
	unchanged := bytes.Equal(value, e.base.Value)
	switch {
	case editorErr != nil:
		// An editor that was killed may have left the unsaved text in a recovery file.
		if files, _ := os.ReadDir(filepath.Dir(e.file)); unchanged && len(files) == 1 {
			return false, problem.New("check VISUAL and EDITOR", "%s was not changed, because the editor %q failed: %w", e.base.Key, editor, editorErr)
		}
		return true, problem.New("your text is in "+e.file, "%s was not changed, because the editor %q failed: %w", e.base.Key, editor, editorErr)
	case unchanged:
		if err := consistency.AwaitRequired(ctx, e.cmd, e.c, e.base.Key, 0); err != nil {
			return false, err
		}
		return false, e.conn.Line(e.cmd, editReport{OK: true, Index: e.base.ModifyRevision},
			"%s was not changed, because the file was not modified", e.base.Key)
	case len(bytes.TrimSpace(value)) == 0 && !e.raw:
		return false, problem.New("add --raw to store an empty value, or use holdfast kv delete", "%s was not changed, because the file is empty", e.base.Key)
	}

	meta, err := e.write(ctx, value, opts)
	if err != nil {
		// The suggested command reads the file as it is. Shortening it cannot damage the text.
		_ = os.Truncate(e.file, int64(len(value)))
		return true, err
	}
	if err := e.waits.CheckWrite(meta); err != nil {
		return false, err
	}
	return false, e.conn.Line(e.cmd, editReport{display.WriteReport{OK: true, Index: meta.Index}, true}, "set %s at index %d", e.base.Key, meta.Index)
}

// valueOf returns the value for the saved file, without a final newline that the editor has added.
func (e *keyEdit) valueOf(saved []byte) []byte {
	newText := e.base.ModifyRevision == 0 && bytes.Count(saved, []byte("\n")) > 1
	if e.raw || newText || bytes.HasSuffix(e.base.Value, []byte("\n")) {
		return saved
	}
	if value, ok := bytes.CutSuffix(saved, []byte("\r\n")); ok && !bytes.HasSuffix(e.base.Value, []byte("\r")) {
		return value
	}
	return bytes.TrimSuffix(saved, []byte("\n"))
}

// write stores value, unless the key's value has changed since the edit began. A lock, new flags or a
// new TTL do not conflict with the edit, and are kept.
func (e *keyEdit) write(ctx context.Context, value []byte, opts []client.WriteOption) (client.Meta, error) {
	for attempt := 0; ; attempt++ {
		now, err := e.current(ctx, e.base.Key)
		if err != nil {
			return client.Meta{}, e.failure(e.base, err)
		}
		if now.CreateRevision != e.base.CreateRevision || !bytes.Equal(now.Value, e.base.Value) || attempt == maxEditAttempts {
			return client.Meta{}, e.conflict(now)
		}
		flags := now.Flags
		if document.HasType(flags) {
			if value, flags, err = document.Fit(now, value); err != nil {
				return client.Meta{}, problem.New("your text is in "+e.file+"; "+misfitRemedy, "nothing was written, because %w", err)
			}
		}
		ok, meta, err := e.c.Put(ctx, now.Key, value,
			append(opts, client.CAS(now.ModifyRevision), client.Flags(flags), client.TTL(now.TTL), client.Once())...)
		if consistency.Failed(err) {
			return meta, e.failure(now, err)
		}
		if ok {
			return meta, nil
		}
	}
}

// failure returns the error for a request that failed while the key's record was r.
func (e *keyEdit) failure(r command.Record, err error) error {
	remedy := fmt.Sprintf("your text is in %s, and you can write it with %s", e.file, e.putCommand(r))
	return problem.New(remedy, "%w", cliutil.Reword(cliutil.Explain(err), err))
}

// conflict returns the error for a key that another client has changed, and saves the other versions
// for a merge.
func (e *keyEdit) conflict(now command.Record) error {
	what, where := "deleted", "your text is in "+e.file
	if now.ModifyRevision > 0 {
		what = fmt.Sprintf("changed at revision %d", now.ModifyRevision)
		if os.WriteFile(e.file+".base", e.base.Value, 0o600) == nil && os.WriteFile(e.file+".theirs", now.Value, 0o600) == nil {
			where += ", beside the old value (.base) and the current one (.theirs): merge them"
		}
	} else {
		now.Flags, now.TTL = e.base.Flags, e.base.TTL
	}
	return problem.New(fmt.Sprintf("%s, and write it with %s", where, e.putCommand(now)), "%w",
		cliutil.Reword(fmt.Sprintf("your edit was not written, because %s was %s in the meantime", now.Key, what), cliutil.ErrCondition))
}

// putCommand returns the command line that replaces the record r with the edited file.
func (e *keyEdit) putCommand(r command.Record) string {
	line := fmt.Sprint("holdfast kv put --cas ", r.ModifyRevision)
	if r.Flags != 0 {
		line += fmt.Sprint(" --flags ", r.Flags)
	}
	if r.TTL != 0 {
		line += " --ttl " + r.TTL.String()
	}
	return line + " -- " + quoteForShell(r.Key) + " " + quoteForShell("@"+e.file)
}

// unusualCharacter matches the characters that may have a meaning to a shell.
var unusualCharacter = regexp.MustCompile(`[^\w@./-]`)

func quoteForShell(word string) string {
	if !unusualCharacter.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// editFileName returns a file name that ends like key, so that the editor recognizes the format.
func editFileName(key string) string {
	const maxLength = 100
	name := unusualCharacter.ReplaceAllString(path.Base(key), "_")
	return cmp.Or(strings.TrimLeft(name[max(len(name)-maxLength, 0):], "./"), "value")
}

// runEditor opens file in editor, which is a shell command such as "code --wait".
func runEditor(cmd *cobra.Command, editor, file string) error {
	// The terminal sends these signals to the editor too, and the editor decides what they mean.
	ignored := make(chan os.Signal, 1)
	signal.Notify(ignored, os.Interrupt, syscall.SIGQUIT)
	defer signal.Stop(ignored)
	// Without the trap, a shell that waits for the editor would die of those signals.
	child := exec.Command("/bin/sh", "-c", "trap : INT QUIT; "+editor+` "$@"`, "sh", file)
	child.Stdin, child.Stdout, child.Stderr = cmd.InOrStdin(), termsafe.Unwrap(cmd.OutOrStdout()), termsafe.Unwrap(cmd.ErrOrStderr())
	if !cliutil.IsTerminal(cmd.OutOrStdout()) {
		child.Stdout = child.Stderr // The editor's screen must not end up in a pipe.
	}
	return child.Run()
}
