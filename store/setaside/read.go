package setaside

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// ErrEmpty is the error of Read for a file without lines, which Create never writes.
var ErrEmpty = errors.New("the file is empty")

// Read calls fn for each line of a set-aside file, with the record that the line describes.
func Read(in io.Reader, fn func(Change, command.Record)) error {
	for d, n := json.NewDecoder(in), 1; ; n++ {
		var c Change
		err := d.Decode(&c)
		if errors.Is(err, io.EOF) && n == 1 {
			return ErrEmpty
		} else if errors.Is(err, io.EOF) {
			return nil
		}
		var ttl time.Duration
		if err == nil && c.TTL != "" {
			ttl, err = time.ParseDuration(c.TTL)
		}
		isChange, isMark := c.Key != "" && (c.Op == "put" || c.Op == "delete"), c.Op == NoChange && c.Incomplete
		if err != nil || c.Revision == 0 || (!isChange && !isMark) {
			return fmt.Errorf("record %d is not a valid change", n)
		}
		fn(c, command.Record{Value: c.Value, Flags: c.Flags, TTL: ttl})
	}
}
