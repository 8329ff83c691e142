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

// Some failures of a store look like corruption, such as a truncated response or a gateway that
// garbles the data. A file therefore counts as corrupt only if two reads, both of the listed
// length, return the same wrong contents.

// readAttempts is the number of attempts without progress after which a read fails.
const readAttempts = 5

// errMisread means that a read returned wrong contents and a second read returned different
// contents. The store is then at fault, not the file.
var errMisread = errors.New("the store returned different contents in two reads")

// read passes the file's contents to the callback use, and then verifies the checksum. If the file
// is corrupt, read reports the corruption instead of the callback's error.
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
	return f.corruptError("its contents do not match the checksum in its name")
}

// readOnce passes the file's contents to the callback use, and returns their checksum and the
// callback's error. The checksum is empty if the store has failed.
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

// readUnverified is like read, but does not compute the checksum.
func (f *File) readUnverified(ctx context.Context, from Store, use func(io.Reader) error) error {
	d := &download{ctx: ctx, from: from, file: f.Object}
	if err := d.open(); err != nil {
		return err
	}
	defer d.close()
	return use(d)
}

// readRepeatably is like read, but retries after errMisread. use must be safe to call again.
func (f *File) readRepeatably(ctx context.Context, from Store, use func(io.Reader) error) error {
	for attempt := 1; ; attempt++ {
		if err := f.read(ctx, from, use); !errors.Is(err, errMisread) || attempt == readAttempts {
			return err
		}
	}
}

// verifyChecksum reads the whole file and verifies its checksum.
func (f *File) verifyChecksum(ctx context.Context, from Store) error {
	return f.readRepeatably(ctx, from, func(io.Reader) error { return nil })
}

// rangeGetter is implemented by a Store that can start reading in the middle of a file.
type rangeGetter interface {
	// getFrom opens a file at offset. skipped is the offset at which body actually starts, which is
	// 0 if the server ignored the range.
	getFrom(ctx context.Context, name string, offset int64) (body io.ReadCloser, skipped int64, err error)
}

// download reads and hashes a file, and resumes the transfer if a response is interrupted. Once it
// has given up, every Read returns the same error.
type download struct {
	ctx    context.Context
	from   Store
	file   Object
	sum    hash.Hash // may be nil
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
		d.err = d.ctx.Err()
		if d.err != nil {
			break
		}
		n, err = 0, io.ErrUnexpectedEOF
		if d.body != nil {
			n, err = d.body.Read(b)
		}
		if d.sum != nil {
			bytesutil.WriteLarge(d.sum, b[:n])
		}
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
