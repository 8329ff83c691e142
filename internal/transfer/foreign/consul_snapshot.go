package foreign

import (
	"archive/tar"
	"bufio"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/holdfast-db/holdfast/internal/transfer"
)

// A snapshot of Consul is a gzipped tar file. Its state.bin is a header in MessagePack, and then records: a byte for the
// kind, and one value in MessagePack.
const (
	consulState = "state.bin"
	consulSums  = "SHA256SUMS"

	consulRegistration = 0
	consulKey          = 2

	// consulDefault is the name of the default namespace and partition in Consul Enterprise.
	consulDefault = "default"
)

// consulKinds are the other records that people have made. The rest is Consul's bookkeeping.
var consulKinds = map[byte]string{
	3: "sessions", 7: "prepared queries", 12: "intentions", 17: "ACL tokens", 19: "ACL policies", 22: "config entries", 23: "ACL roles",
}

// IsConsulSnapshot reports whether r begins as what consul snapshot save writes. Holdfast's archives have the same
// wrapping, and other contents.
func IsConsulSnapshot(r io.Reader) bool {
	z, err := gzip.NewReader(r)
	if err != nil {
		return false
	}
	files := tar.NewReader(z)
	var first [1]byte
	if seek(files, consulState) == nil {
		_, _ = io.ReadFull(files, first[:])
	}
	return first[0]&0xf0 == 0x80 // a small map
}

func seek(files *tar.Reader, name string) error {
	for {
		if h, err := files.Next(); err != nil {
			return fmt.Errorf("look for %s: %w", name, err)
		} else if h.Name == name {
			return nil
		}
	}
}

// ReadConsulSnapshot calls add for each key in a snapshot's default namespace, and returns descriptions of the data
// that it skipped. The checksum comes last, so the keys are unverified until the function returns without an error.
func ReadConsulSnapshot(r io.Reader, add func(transfer.Item) error) (leftBehind []string, err error) {
	z, err := gzip.NewReader(r)
	if err != nil {
		return nil, err
	}
	files, sum, left := tar.NewReader(z), sha256.New(), leftovers{}
	if err := seek(files, consulState); err != nil {
		return nil, err
	}
	if err := readConsulState(bufio.NewReader(io.TeeReader(files, sum)), add, left); err != nil {
		return nil, err
	}
	if err := seek(files, consulSums); err != nil {
		return nil, err
	}
	sums, err := io.ReadAll(io.LimitReader(files, 4<<10))
	if err == nil && !strings.Contains(string(sums), fmt.Sprintf("%x  %s", sum.Sum(nil), consulState)) {
		err = errChecksum
	}
	return left.lines(), err
}

var errChecksum = errors.New("it does not match its checksum")

func readConsulState(r *bufio.Reader, add func(transfer.Item) error, left leftovers) error {
	d := codec.NewDecoder(r, &codec.MsgpackHandle{}) // which reads no byte ahead
	if err := d.Decode(&struct{ LastIndex uint64 }{}); err != nil {
		return err
	}
	for {
		kind, err := r.ReadByte()
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
		case kind == consulKey:
			var e consulEntry
			if err = d.Decode(&e); err != nil {
				break
			}
			if partition, namespace := cmp.Or(e.Partition, consulDefault), cmp.Or(e.Namespace, consulDefault); partition != consulDefault || namespace != consulDefault {
				left.add("keys in other namespaces", partition+"/"+namespace+"/"+e.Key)
			} else {
				err = add(e.item())
			}
		case kind == consulRegistration:
			var reg struct{ Service *struct{ ID string } }
			if err = d.Decode(&reg); reg.Service != nil {
				left.add("services", reg.Service.ID)
			}
		default:
			if err = d.Decode(new(codec.Raw)); consulKinds[kind] != "" {
				left.add(consulKinds[kind], "")
			}
		}
		if err != nil {
			return fmt.Errorf("record of kind %d: %w", kind, err)
		}
	}
}
