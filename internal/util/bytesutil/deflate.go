package bytesutil

import (
	"bytes"
	"compress/flate"
	"fmt"
	"io"
	"sync"
)

var deflaters = sync.Pool{New: func() any {
	w, _ := flate.NewWriter(nil, flate.BestSpeed) // the level is valid
	return w
}}

// Deflate compresses plain to a DEFLATE stream.
func Deflate(plain []byte) []byte {
	out := bytes.NewBuffer(make([]byte, 0, len(plain)+len(plain)/1000+16)) // enough for data that does not shrink, so that it never doubles
	w := deflaters.Get().(*flate.Writer)
	defer deflaters.Put(w)
	defer func() { *out = bytes.Buffer{} }() // The pooled writer must not keep the result in memory.
	w.Reset(out)
	_, _ = w.Write(plain) // a bytes.Buffer does not fail
	_ = w.Close()
	return out.Bytes()
}

// Inflate reverses [Deflate]. It fails if the result has more than limit bytes.
func Inflate(small []byte, limit int) ([]byte, error) {
	plain, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(small)), int64(limit)+1))
	if err == nil && len(plain) > limit {
		err = fmt.Errorf("the result exceeds %d MiB", limit>>20)
	}
	if err != nil {
		return nil, fmt.Errorf("decompress a message: %w", err)
	}
	return plain, nil
}
