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

	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

// A Consul snapshot is a gzipped tar file. Its member state.bin holds a MessagePack header followed
// by records. Each record is one byte for its kind and one MessagePack value.
const (
	consulState = "state.bin"
	consulSums  = "SHA256SUMS"

	consulRegistration = 0
	consulKey          = 2
	consulSessionKind  = 3

	// consulDefault is the name of the default namespace and partition in Consul Enterprise.
	consulDefault = "default"
)

// consulKinds names the other kinds of records that users create. All remaining kinds are internal
// to Consul.
var consulKinds = map[byte]string{
	7: "prepared queries", 12: "intentions", 17: "ACL tokens", 19: "ACL policies", 22: "config entries", 23: "ACL roles",
}

// IsConsulSnapshot reports whether r starts like a file written by "consul snapshot save". It
// inspects state.bin, because Holdfast's snapshot files use the same container format.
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
	return first[0]&0xf0 == 0x80 // a MessagePack fixmap
}

func seek(files *tar.Reader, name string) error {
	for {
		if h, err := files.Next(); err != nil {
			return fmt.Errorf("cannot find %s: %w", name, err)
		} else if h.Name == name {
			return nil
		}
	}
}

// ReadConsulSnapshot calls add for each key in a snapshot's default namespace, and returns descriptions of the data
// that it skipped. The checksum comes last, so the keys are unverified until the function returns without an error.
func ReadConsulSnapshot(r io.Reader, add func(remotecopy.Item) error) (leftBehind []string, err error) {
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

func readConsulState(r *bufio.Reader, add func(remotecopy.Item) error, left leftovers) error {
	d := codec.NewDecoder(r, &codec.MsgpackHandle{}) // this decoder does not read ahead
	if err := d.Decode(&struct{ LastIndex uint64 }{}); err != nil {
		return err
	}

	sessions := map[string]consulSession{} // Consul writes them before the keys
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
			partition, namespace := cmp.Or(e.Partition, consulDefault), cmp.Or(e.Namespace, consulDefault)
			if partition != consulDefault || namespace != consulDefault {
				left.add("keys in other namespaces", partition+"/"+namespace+"/"+e.Key)
			} else {
				err = add(e.item(sessions))
			}
		case kind == consulSessionKind:
			var s consulSession
			err = d.Decode(&s)
			sessions[s.ID] = s
			left.add("sessions", "")
		case kind == consulRegistration:
			var reg struct{ Service *struct{ ID string } }
			err = d.Decode(&reg)
			if reg.Service != nil {
				left.add("services", reg.Service.ID)
			}
		default:
			err = d.Decode(new(codec.Raw))
			if consulKinds[kind] != "" {
				left.add(consulKinds[kind], "")
			}
		}
		if err != nil {
			return fmt.Errorf("record of kind %d: %w", kind, err)
		}
	}
}
