package kvexport

import (
	"encoding/json"
	"io"
)

// Write writes the pairs that records produces, as a JSON array or, if lines is set, as one
// object per line. The array is closed only if records succeeds. Each line but the last has Record.More.
func Write(w io.Writer, lines bool, records func(each func(Record) error) error) error {
	before, between, after := "[\n\t", ",\n\t", "\n]\n"
	if lines {
		before, between, after = "", "\n", "\n"
	}

	n := 0
	write := func(p Record) error {
		b, err := json.Marshal(p)
		if err != nil {
			return err
		}
		lead := between
		if n == 0 {
			lead = before
		}
		n++
		if _, err := io.WriteString(w, lead); err != nil {
			return err
		}
		_, err = w.Write(b)
		return err
	}

	var held *Record // A record is written once it is known whether another follows.
	err := records(func(p Record) (err error) {
		if !lines {
			return write(p)
		}
		if held != nil {
			held.More = true
			err = write(*held)
		}
		held = &p
		return err
	})
	if err == nil && held != nil {
		err = write(*held)
	}

	switch {
	case err != nil:
		return err
	case n == 0 && lines:
		return nil
	case n == 0:
		after = "[]\n"
	}
	_, err = io.WriteString(w, after)
	return err
}
