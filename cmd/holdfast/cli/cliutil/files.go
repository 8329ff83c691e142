package cliutil

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/sniff"
	"github.com/holdfast-db/holdfast/internal/util/termsafe"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// descriptorPath matches the paths of file descriptors that the shell has opened for this process.
// The file behind such a path must be written to, not replaced.
var descriptorPath = regexp.MustCompile(`^/(dev/std(out|err)|(dev|proc/self)/fd/\d+)$`)

// WriteOutput calls write to produce a command's output at path. A regular file is replaced as by
// ReplaceFile, "-" means standard output, and a device or pipe is written to in place. The returned
// writer is for status messages: it is standard error if the data went to standard output.
//
// The output may hold the secrets of the whole store, so the file becomes private if it is new or open to all users.
func WriteOutput(cmd *cobra.Command, path string, write func(io.Writer) error) (messages io.Writer, err error) {
	if err := CheckOutsideDataDir(path); err != nil {
		return cmd.OutOrStdout(), err
	}
	return writeOutput(cmd, path, atomicfile.Options{Privacy: atomicfile.Secret}, write)
}

// CheckOutsideDataDir refuses to save a copy of data in a node's data directory.
func CheckOutsideDataDir(path string) error {
	if err := datadir.CheckOutside(path); err != nil && path != "-" {
		return problem.New("choose a place on another disk or host", "%w", err)
	}
	return nil
}

// WriteSharedOutput is like WriteOutput, for a file that is meant for other programs. The file gets the given
// mode. If that is zero, a new file is private, and an existing or redirected one keeps its permissions.
func WriteSharedOutput(cmd *cobra.Command, path string, mode fs.FileMode, write func(io.Writer) error) error {
	_, err := writeOutput(cmd, path, atomicfile.Options{Privacy: atomicfile.Private, Mode: mode}, write)
	return err
}

// WarnIfPublic warns if the mode of the output file at path lets all users read it.
func WarnIfPublic(cmd *cobra.Command, path string) {
	if info, ok := statOutput(path); ok && info.Mode()&0o004 != 0 {
		Warnf(cmd, "%s has mode %04o, which lets all users read it; set --mode to 0600 if it holds secrets", path, info.Mode().Perm())
	}
}

// statOutput describes the file that an output to path would replace, if there is one.
func statOutput(path string) (info fs.FileInfo, ok bool) {
	info, err := os.Stat(path)
	return info, err == nil && info.Mode().IsRegular() && path != "-" && !descriptorPath.MatchString(path)
}

func writeOutput(cmd *cobra.Command, path string, o atomicfile.Options, write func(io.Writer) error) (messages io.Writer, err error) {
	o.Warn, o.Confirm = Warner(cmd), OwnerGuard
	stdout := cmd.OutOrStdout()
	toStdout := func() (io.Writer, error) {
		if o.Privacy == atomicfile.Secret {
			ProtectOutput(cmd)
		}
		return cmd.ErrOrStderr(), Buffered(DataOutput(cmd), write)
	}
	if path == "-" {
		return toStdout()
	}
	if path == "" {
		return stdout, problem.New("name a file, or - for standard output", "the file name is empty")
	}

	there, err := os.Stat(path)
	if err != nil || there.IsDir() || (there.Mode().IsRegular() && !descriptorPath.MatchString(path)) {
		return stdout, ReplaceFile(path, o, write)
	}
	if out, ok := termsafe.Unwrap(stdout).(*os.File); ok {
		if fi, err := out.Stat(); err == nil && os.SameFile(fi, there) {
			return toStdout()
		}
	}

	how := os.O_WRONLY
	if there.Mode().IsRegular() {
		how |= os.O_APPEND
	}
	ctx := cmd.Context()
	if ctx == nil { // cobra sets it only when it executes the command
		ctx = context.Background()
	}
	f, err := openFile(ctx, path, how)
	if err != nil {
		return stdout, err
	}

	// A write to a pipe blocks for as long as its reader does not read.
	defer context.AfterFunc(ctx, func() { _ = f.SetWriteDeadline(time.Now()) })()
	err = Buffered(f, write)
	if cerr := f.Close(); err == nil && cerr != nil {
		err = problem.File(path, cerr)
	}
	return stdout, err
}

// Warner returns a function that prints a warning.
func Warner(cmd *cobra.Command) func(message string) {
	return func(message string) { fmt.Fprintln(cmd.ErrOrStderr(), "warning:", Printable(message)) }
}

// Warnf prints a formatted warning.
func Warnf(cmd *cobra.Command, format string, args ...any) { Warner(cmd)(fmt.Sprintf(format, args...)) }

const ownershipRemedy = "run the command as root, or as the file's owner and a member of its group"

// OwnerGuard is the atomicfile.Options.Confirm of all commands. It refuses to take a file from its owner.
func OwnerGuard(hazard string) error { return problem.New(ownershipRemedy, "%s", hazard) }

// ReplaceFile replaces the file at path as atomicfile.Replace does, and syncs its directory. If path is a
// symbolic link, its target is replaced.
func ReplaceFile(path string, o atomicfile.Options, write func(io.Writer) error) error {
	target, err := followLinks(path)
	if err != nil {
		return problem.File(path, err)
	}
	if there, err := os.Stat(target); err == nil && there.IsDir() {
		return problem.New("name a file in it", "%s is a directory", path)
	}
	atomicfile.RemoveAbandoned(atomicfile.Host, filepath.Dir(target))
	var writeErr error
	err = atomicfile.Replace(atomicfile.Host, target, o, func(w io.Writer) error {
		writeErr = Buffered(w, write)
		return writeErr
	})
	switch {
	case writeErr != nil:
		return writeErr
	case errors.As(err, new(*problem.Problem)):
		return err
	case errors.Is(err, atomicfile.ErrOwnership):
		return problem.New(ownershipRemedy, "%s was not replaced: %w", path, err)
	case err != nil:
		return problem.File(path, err)
	}
	// A directory that the user cannot read cannot be synced, and some file systems sync none.
	err = atomicfile.Sync(filepath.Dir(target))
	cannotSync := errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported)
	if err != nil && !cannotSync {
		return problem.File(path, err)
	}
	return nil
}

// followLinks resolves symbolic links in the last element of path. The target need not exist.
func followLinks(path string) (string, error) {
	for range 40 {
		to, err := os.Readlink(path)
		if err != nil { // not a link
			return path, nil
		}
		if !filepath.IsAbs(to) {
			dir, err := filepath.EvalSymlinks(filepath.Dir(path)) // ".." is relative to the link's real directory
			if err != nil {
				return "", err
			}
			to = filepath.Join(dir, to)
		}
		path = to
	}
	return "", errors.New("too many symbolic links")
}

// WholeText is DecodeText for the contents of a file. It rejects all other encodings, because the
// JSON decoder would silently replace the invalid characters and so change the names of keys.
func WholeText(file []byte) ([]byte, error) {
	in, _ := sniff.DecodeText(bytes.NewReader(file))
	text, err := io.ReadAll(in)
	number := 0
	for line := range bytes.Lines(text) {
		number++
		if !utf8.Valid(line) {
			return nil, fmt.Errorf("line %d is not UTF-8", number)
		}
	}
	return text, err
}

// SaveAsUTF8 is the remedy for an error from WholeText.
const SaveAsUTF8 = "save the file as UTF-8"

// DecodeOnly decodes one JSON value. It rejects trailing data, which would otherwise be ignored
// silently.
func DecodeOnly(d *json.Decoder, into any) error {
	if err := d.Decode(into); errors.Is(err, io.EOF) {
		return errors.New("the input is empty")
	} else if err != nil {
		return err
	}
	end := d.InputOffset()
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return fmt.Errorf("unexpected data after the JSON value that ends at byte %d", end)
	}
	return nil
}

// Source is the input of a command, either a file or standard input.
type Source struct {
	io.Reader
	file *os.File // nil if the input can be read only once
	Size int64    // the size of a regular file, otherwise 0
	end  func() error
}

// Close closes the file. It does not close standard input.
func (s *Source) Close() error { return s.end() }

// OpenSource opens a file, or standard input if path is "-". Opening and reading are interrupted
// when the command's context is cancelled.
func OpenSource(cmd *cobra.Command, path string) (*Source, error) {
	ctx, in := cmd.Context(), cmd.InOrStdin()
	s := &Source{end: func() error { return nil }}
	f, isFile := in.(*os.File)
	if path != "-" {
		var err error
		if f, err = openFile(ctx, path, os.O_RDONLY); err != nil {
			return nil, err
		}
		in, isFile, s.end = f, true, f.Close
	}
	if isFile {
		fi, err := f.Stat()
		switch {
		case err == nil && fi.IsDir():
			err = problem.New("name a file", "%s is a directory", path)
		case err == nil && fi.Mode().IsRegular():
			s.Reader, s.file, s.Size = f, f, fi.Size()
			return s, nil
		case err == nil && term.IsTerminal(int(f.Fd())):
			cmd.PrintErrln("reading from the terminal; press Ctrl-D on an empty line to finish")
		case err != nil:
			err = problem.File(path, err)
		}
		if err != nil {
			_ = s.end()
			return nil, err
		}
	}
	s.Reader = cancelableReader(ctx, in)
	return s, nil
}

// File returns the source if it is a regular file, and otherwise nil.
func (s *Source) File() *os.File { return s.file }

// openFile is like os.OpenFile, but returns when ctx is cancelled. Opening a named pipe blocks until it
// is open at the other end too.
func openFile(ctx context.Context, path string, flag int) (*os.File, error) {
	type opened struct {
		f   *os.File
		err error
	}
	done := make(chan opened, 1)
	go func() { // runs until the process exits if the other end is never opened
		f, err := os.OpenFile(path, flag, 0)
		done <- opened{f, err}
	}()
	select {
	case o := <-done:
		if o.err != nil {
			return nil, problem.File(path, o.err)
		}
		return o.f, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// cancelableReader wraps r, which may block forever, so that reads fail once ctx is cancelled.
func cancelableReader(ctx context.Context, r io.Reader) io.Reader {
	out, in := io.Pipe()
	context.AfterFunc(ctx, func() { _ = in.CloseWithError(context.Cause(ctx)) })
	go func() { // runs until r ends or the process exits
		_, err := io.Copy(in, r)
		_ = in.CloseWithError(err)
	}()
	return out
}

// SpoolToFile opens a file, or standard input if path is "-", so that it can be read more than
// once. Input from a pipe is first copied to a temporary file, which is already unlinked.
func SpoolToFile(cmd *cobra.Command, path string) (*os.File, error) {
	in, err := OpenSource(cmd, path)
	if err != nil {
		return nil, err
	}
	if err = in.Spool(cmd); err != nil {
		_ = in.Close()
	}
	return in.file, err
}

// Spool copies the source to a temporary file unless it is a regular file, so that it can be read again.
func (s *Source) Spool(cmd *cobra.Command) error {
	if s.file != nil {
		return nil
	}
	spooled, err := SpoolOutput(func(w io.Writer) error {
		switch _, err := io.Copy(w, s.Reader); {
		case err == nil:
			return nil
		case cmd.Context().Err() != nil:
			return context.Cause(cmd.Context())
		default:
			return problem.New("free some space in "+os.TempDir()+", or set TMPDIR", "cannot copy the input to a temporary file: %w", err)
		}
	})
	if err == nil {
		_ = s.Close()
		*s = *spooled
	}
	return err
}

// SpoolOutput calls write with a temporary file, and returns that file for reading.
func SpoolOutput(write func(io.Writer) error) (*Source, error) {
	f, err := os.CreateTemp("", "holdfast-*")
	if err != nil {
		return nil, problem.New("set TMPDIR to a writable directory", "cannot store the input in a temporary file: %w", err)
	}
	_ = os.Remove(f.Name())
	s := &Source{Reader: f, file: f, end: f.Close}
	if err = write(f); err == nil {
		s.Size, err = f.Seek(0, io.SeekCurrent)
	}
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return s, nil
}

// MaxInput is the usual limit of ReadInput. It has room for a transaction with the largest value, which is in base64.
const MaxInput = 48 << 20

// ReadInput returns the contents of a file, or of standard input if path is "-". It stops reading after limit bytes.
func ReadInput(cmd *cobra.Command, path string, limit int64) (b []byte, err error) {
	in, err := OpenSource(cmd, path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.Close() }()
	if in.Size <= limit {
		b, err = io.ReadAll(io.LimitReader(in, limit+1))
	}
	if path == "-" {
		path = "standard input"
	}
	switch {
	case max(in.Size, int64(len(b))) > limit:
		return nil, problem.New("check that it is the right file, or split it", "%s is larger than the limit of %s", path, units.Bytes(uint64(limit)))
	case err != nil && cmd.Context().Err() == nil:
		return nil, problem.File(path, err)
	}
	return b, err
}

// SumOfFile returns the SHA-256 hash of a file.
func SumOfFile(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()
	h := sha256.New()
	_, err = io.Copy(h, f)
	return string(h.Sum(nil)), err
}

// FileHolds reports whether path is a regular file with the given contents. Such a file is not
// replaced, so that a program that watches it does not reload.
func FileHolds(path string, contents []byte) bool {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() != int64(len(contents)) {
		return false
	}
	current, err := os.ReadFile(path)
	return err == nil && bytes.Equal(current, contents)
}

// CreateSecretFile writes a private file. It fails if the file exists, because it may hold the only copy of another secret.
func CreateSecretFile(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return problem.File(path, err)
	}
	_, err = f.WriteString(text)
	if err = cmp.Or(err, f.Sync(), f.Close()); err != nil {
		_ = os.Remove(path)
		return problem.File(path, err)
	}
	return nil
}
