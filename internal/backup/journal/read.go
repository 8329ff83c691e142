package journal

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// A store can fail in ways that look like damage: a response that ends early, or a gateway that garbles it. So a file counts
// as damaged only if two reads, each as long as the listing says, return the same wrong contents.

// readAttempts is how often a read is tried without progress before it fails.
const readAttempts = 5

// errMisread says that a read returned wrong contents, and that the next one returned something else.
var errMisread = errors.New("the store returned different contents in two reads")

// read calls use with a file's contents, and then verifies them. Damage takes precedence over the error of use.
func (f *File) read(ctx context.Context, from Store, use func(io.Reader) error) error {
	sum, err := f.readOnce(ctx, from, use)
	if sum == "" || sum == f.sum {
		return err
	}
	switch again, err := f.readOnce(ctx, from, func(io.Reader) error { return nil }); {
	case err != nil:
		return err
	case again != sum:
		return fmt.Errorf("read %s: %w", f.Name, errMisread)
	}
	return f.corruptError("it does not have the checksum in its name")
}

// readOnce returns the checksum of what it has read, and the error of use. The checksum is empty if the store has failed.
func (f *File) readOnce(ctx context.Context, from Store, use func(io.Reader) error) (sum string, err error) {
	d := &download{ctx: ctx, from: from, file: f.Object, sum: sha256.New()}
	if err := d.open(); err != nil {
		return "", err
	}
	defer d.close()
	err = use(d)
	if _, failed := io.Copy(io.Discard, d); failed != nil {
		return "", fmt.Errorf("read %s: %w", f.Name, failed)
	}
	return f.checksum(d.sum), err
}

// readRepeatably is read for a use that can start over.
func (f *File) readRepeatably(ctx context.Context, from Store, use func(io.Reader) error) error {
	for attempt := 1; ; attempt++ {
		if err := f.read(ctx, from, use); !errors.Is(err, errMisread) || attempt == readAttempts {
			return err
		}
	}
}

// verifyChecksum verifies a file's checksum.
func (f *File) verifyChecksum(ctx context.Context, from Store) error {
	return f.readRepeatably(ctx, from, func(io.Reader) error { return nil })
}

// rangeGetter is a Store that can begin to read in the middle of a file.
type rangeGetter interface {
	// getFrom returns the offset at which the body really begins: 0 if the server has ignored the range.
	getFrom(ctx context.Context, name string, offset int64) (body io.ReadCloser, skipped int64, err error)
}

// download reads and hashes a file. It resumes where a response broke off, and keeps the error with which it gives up.
type download struct {
	ctx    context.Context
	from   Store
	file   Object
	sum    hash.Hash
	body   io.ReadCloser
	offset int64
	err    error
}

func (d *download) open() (err error) {
	var skipped int64
	var body io.ReadCloser
	if ranged, ok := d.from.(rangeGetter); ok {
		body, skipped, err = ranged.getFrom(d.ctx, d.file.Name, d.offset)
	} else {
		body, err = d.from.Get(d.ctx, d.file.Name)
	}
	if err != nil {
		return err
	}
	d.body = body
	if _, err := io.CopyN(io.Discard, body, d.offset-skipped); err != nil {
		d.close()
	}
	return nil
}

func (d *download) close() {
	if d.body != nil {
		_ = d.body.Close()
		d.body = nil
	}
}

func (d *download) Read(b []byte) (n int, err error) {
	for attempt := 1; d.err == nil; attempt++ {
		if d.err = d.ctx.Err(); d.err != nil {
			break
		}
		if n, err = 0, io.ErrUnexpectedEOF; d.body != nil {
			n, err = d.body.Read(b)
		}
		bytesutil.WriteLarge(d.sum, b[:n])
		d.offset += int64(n)
		if err != nil {
			d.close()
		}
		switch {
		case d.offset > d.file.Size:
			d.err = fmt.Errorf("the store returned more than the %d bytes that it lists", d.file.Size)
		case d.offset == d.file.Size && err != nil:
			d.err = io.EOF
		case n > 0 || err == nil:
			return n, nil
		case attempt == readAttempts:
			d.err = fmt.Errorf("the store returned only %d of %d bytes: %v", d.offset, d.file.Size, err)
		case retry.Sleep(d.ctx, time.Duration(attempt-1)*200*time.Millisecond):
			d.err = d.open()
		}
	}
	return n, d.err
}
