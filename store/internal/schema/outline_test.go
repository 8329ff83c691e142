package schema

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// DecodeOutline has its own parser, which must know every optional field of a change.
func TestDecodeOutline_ReadsEachFormOfAChange(t *testing.T) {
	plain := command.Record{Key: "k", Value: []byte("v"), CreateRevision: 1}
	expiring := plain
	expiring.TTL, expiring.Session = time.Minute, "s"
	for _, c := range []Change{{Rec: plain}, {Rec: expiring}, {Rec: command.Record{Key: "k"}, Deleted: true}} {
		for k, author := range [][]byte{nil, command.ExpiryAuthor} {
			c.At = Position{Rev: 2, K: uint32(k)}
			o, err := DecodeOutline(c.At, c.Encode(nil, Header{}, author))
			if err != nil || o.Key != "k" || o.Deleted != c.Deleted || string(o.Value) != string(c.Rec.Value) {
				t.Errorf("the outline of %+v is %+v, %v", c.Rec, o, err)
			}
		}
	}
}
