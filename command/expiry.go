package command

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// The range of a key's TTL.
const (
	MinTTL = time.Second
	MaxTTL = 10 * 366 * 24 * time.Hour
)

// CheckTTL returns an error unless a key may have the given TTL.
func CheckTTL(ttl time.Duration) error {
	switch {
	case ttl < MinTTL:
		return fmt.Errorf("%v is shorter than the minimum of %v", ttl, MinTTL)
	case ttl > MaxTTL:
		return fmt.Errorf("%v is longer than the maximum of 10 years", ttl)
	}
	return nil
}

// FormatTTL returns the text form of a TTL in the API, such as "1m30s". It is empty for no TTL.
func FormatTTL(ttl time.Duration) string {
	if ttl == 0 {
		return ""
	}
	return ttl.String()
}

// validTTL is like CheckTTL, for a field of a command, in which zero means that there is no TTL.
func validTTL(ttl time.Duration) error {
	if ttl != 0 && CheckTTL(ttl) != nil {
		return ErrInvalidCommand.With("TTL of %v", ttl)
	}
	return nil
}

// Deadline is the cluster time at which a key expires, or an earlier time at which it must be checked. At is
// 0 for a key that was restored from a snapshot file, and whose TTL has not been started yet.
type Deadline struct {
	At  Stamp
	Key string
}

// Expire deletes the keys whose deadlines have passed, and starts the TTLs of restored keys. It
// skips a deadline that the key no longer has. The leader proposes it, because the passage of time
// alone changes no node's state. Without deadlines, it only records the cluster time.
type Expire struct{ Deadlines []Deadline }

// Kind implements Command.
func (*Expire) Kind() Kind { return KindExpire }

func (c *Expire) append(b []byte) []byte {
	for _, d := range c.Deadlines {
		b = bytesutil.AppendText(binary.AppendUvarint(b, uint64(d.At)), d.Key)
	}
	return b
}

func decodeExpire(body *reader) *Expire {
	c := &Expire{}
	for len(body.Left) > 0 {
		c.Deadlines = append(c.Deadlines, Deadline{At: Stamp(body.Uvarint()), Key: body.string()})
	}
	return c
}

// ExpiryAuthor is the encoded author of the deletes that Expire makes. It is replicated state, so
// its reason must never be reworded.
var ExpiryAuthor = (&Author{Expired: true, Reason: "TTL expired"}).Encode()

// AppendExpiry appends the TTL of r and the time at which it expires, in Unix nanoseconds. Each is
// a uvarint, and is 0 if r does not have it.
func AppendExpiry(b []byte, r *Record) []byte {
	var expires int64
	if !r.Expires.IsZero() {
		expires = r.Expires.UnixNano()
	}
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(r.TTL)), uint64(expires))
}

// DecodeExpiry reads the output of AppendExpiry into r.
func DecodeExpiry(f *bytesutil.Fields, r *Record) {
	r.TTL, r.Expires = time.Duration(f.Uvarint()), time.Time{}
	if expires := int64(f.Uvarint()); expires != 0 {
		r.Expires = time.Unix(0, expires).UTC()
	}
}
