package store

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
)

// spillChunk is the size of the largest write that a spillWriter makes to its destination.
const spillChunk = 256 << 10

// A spillWriter passes a stream on to a destination that may be slow or stalled. Once the overdue
// channel is closed, the writer stops waiting for the destination and appends the rest of the
// stream to a temporary file. The finish method later sends that file.
type spillWriter struct {
	ctx     context.Context
	s       *State
	to      io.Writer
	overdue <-chan struct{}

	chunk   []byte
	sending chan error // result of the write in progress; nil if there is none
	file    *disk.TempFile
}

// Write implements io.Writer.
func (w *spillWriter) Write(b []byte) (done int, err error) {
	for done < len(b) && w.file == nil {
		n := min(len(b)-done, spillChunk)
		w.chunk = append(w.chunk[:0], b[done:done+n]...)
		w.send()
		select {
		case err = <-w.sending:
			w.sending = nil
		case <-w.overdue:
			err = w.createFile()
		}
		if err != nil {
			return done, err
		}
		done += n
	}
	if done == len(b) {
		return done, nil
	}
	if w.s.cfg.Disk.IsLow() { // several streams may be counting on the same free space
		return done, errNoRoomToSpill
	}
	n, err := w.file.Write(b[done:])
	return done + n, err
}

var errNoRoomToSpill = command.ErrDiskFull.With("the receiver is too slow to hold history for, and the disk has no room to buffer the rest of the stream")

func (w *spillWriter) createFile() error {
	scratch, err := w.s.Scratch()
	if err == nil {
		w.file, err = scratch.Create()
	}
	return err
}

// send starts to write the chunk to the destination.
func (w *spillWriter) send() {
	sending, chunk := make(chan error, 1), w.chunk
	w.sending = sending
	go func() {
		_, err := w.to.Write(chunk)
		sending <- err
	}()
}

// finish sends the contents of the temporary file to the destination and removes the file. If cause
// is not nil, the stream has failed and nothing is sent. When finish returns, the destination is no
// longer in use.
func (w *spillWriter) finish(cause error) (err error) {
	defer func() {
		if w.file != nil {
			w.file.Close()
		}
		if w.sending != nil {
			<-w.sending
		}
	}()
	if cause != nil || w.file == nil {
		return cause
	}
	tick := time.NewTicker(reclaimPeriod)
	defer tick.Stop()
	for rest := w.file.Reader(); ; w.send() {
		for w.sending != nil {
			select {
			case err = <-w.sending:
				w.sending = nil
			case <-tick.C:
				if w.s.cfg.Disk.IsFull() {
					err = errNoRoomToSpill
				}
			}
			if err = cmp.Or(err, w.ctx.Err()); err != nil {
				return err
			}
		}
		w.chunk = append(w.chunk[:0], make([]byte, spillChunk)...)
		n, err := rest.Read(w.chunk)
		if err == io.EOF && n == 0 {
			return nil
		} else if err != nil && err != io.EOF {
			return err
		}
		w.chunk = w.chunk[:n]
	}
}
