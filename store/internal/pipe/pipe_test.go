package pipe

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"testing/iotest"
)

func TestRun_DeliversAllBytesBeforeError(t *testing.T) {
	for _, size := range []int{0, 1, streamChunk, streamChunk + 1, 3*streamChunk*streamChunks - 1} {
		for _, end := range []error{nil, errors.New("broken")} {
			want := make([]byte, size)
			_, _ = rand.NewChaCha8([32]byte{}).Read(want)
			var got []byte
			err := Run(func(w io.Writer) error {
				return errors.Join(From(iotest.HalfReader(bytes.NewReader(want)))(w), end)
			}, func(r io.Reader) (err error) {
				got, err = io.ReadAll(r)
				return err
			})
			if !errors.Is(err, end) || !bytes.Equal(got, want) {
				t.Errorf("%d bytes and %v: got %d and %v", size, end, len(got), err)
			}
		}
	}
}

func TestRun_StopsProducerWhenConsumerReturns(t *testing.T) {
	enough := errors.New("enough")
	var logged error
	err := Run(func(w io.Writer) error {
		logged = From(rand.NewChaCha8([32]byte{}))(w)
		return logged
	}, func(io.Reader) error { return enough })
	if err != enough || logged != io.ErrClosedPipe {
		t.Errorf("%v; the producer has %v", err, logged)
	}
}

func TestRun_PropagatesProducerEOFAndPanic(t *testing.T) {
	readAll := func(r io.Reader) error { _, err := io.ReadAll(r); return err }
	if Run(func(io.Writer) error { return io.EOF }, readAll) == nil {
		t.Error("an error was taken for the end")
	}
	defer func() {
		if recover() == nil {
			t.Error("the panic has not reached the caller")
		}
	}()
	_ = Run(func(io.Writer) error { panic("a bug") }, readAll)
}
