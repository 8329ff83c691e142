package subset

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"strings"
	"sync"

	"github.com/tidwall/btree"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// The names of a catalog's entries.
const (
	// EntryOfSetting, followed by the name of a cluster setting, holds that setting.
	EntryOfSetting = "c/"
	// EntryOfSession, followed by the ID of a session, holds the command.Session as JSON.
	EntryOfSession = "s/"
	// EntryCluster holds a ClusterInfo as JSON.
	EntryCluster = "cluster"
	// EntrySubset holds the command.Subset that the site should have, as JSON.
	EntrySubset = "subset"
)

// ClusterInfo describes the cluster that an edge follows.
type ClusterInfo struct {
	Cluster command.Cluster
	Members []command.Member
	Forks   []command.Fork `json:",omitempty"`
}

// Entry is one named value of a catalog.
type Entry = command.Setting

// Catalog is the part of an edge's state that has no history: the cluster's identity and members,
// the site's subset and sessions, and the settings that the site needs, such as its tokens.
//
// A Catalog is immutable and safe for concurrent use. The nil Catalog is empty.
type Catalog struct {
	// copying guards entries.Copy, which marks the nodes of the original as shared.
	copying sync.Mutex
	entries *btree.Map[string, digested]
	digest  uint64
}

// digested is an entry with its share of the catalog's digest.
type digested struct {
	Entry
	digest uint64
}

// CatalogDiff turns one catalog into another.
type CatalogDiff struct {
	Put    []Entry
	Delete []string
}

// With returns the catalog that results from applying d to c. The two share most of their memory.
func (c *Catalog) With(d CatalogDiff) *Catalog {
	next := &Catalog{entries: new(btree.Map[string, digested])}
	if c != nil {
		c.copying.Lock()
		next.entries, next.digest = c.entries.Copy(), c.digest
		c.copying.Unlock()
	}
	for _, name := range d.Delete {
		old, _ := next.entries.Delete(name)
		next.digest -= old.digest
	}
	for _, e := range d.Put {
		sum := sha256.Sum256(AppendEntry(nil, e))
		digest := binary.BigEndian.Uint64(sum[:])
		old, _ := next.entries.Set(e.Name, digested{e, digest})
		next.digest += digest - old.digest
	}
	return next
}

// Digest returns a hash of the catalog's entries. It is 0 for an empty catalog.
func (c *Catalog) Digest() uint64 {
	if c == nil {
		return 0
	}
	return c.digest
}

// Get returns the entry with the given name.
func (c *Catalog) Get(name string) (e Entry, ok bool) {
	d, ok := c.get(name)
	return d.Entry, ok
}

func (c *Catalog) get(name string) (d digested, ok bool) {
	if c == nil {
		return d, false
	}
	return c.entries.Get(name)
}

// Scan calls fn for each entry whose name begins with prefix and is greater than after, in the
// order of their names, until fn returns false.
func (c *Catalog) Scan(prefix, after string, fn func(Entry) bool) {
	c.scan(max(prefix, after), func(d digested) bool {
		return strings.HasPrefix(d.Name, prefix) && (d.Name == after || fn(d.Entry))
	})
}

func (c *Catalog) scan(from string, fn func(digested) bool) {
	if c != nil {
		c.entries.Ascend(from, func(_ string, d digested) bool { return fn(d) })
	}
}

// DiffFrom returns the difference that turns old into c.
func (c *Catalog) DiffFrom(old *Catalog) (d CatalogDiff) {
	c.scan("", func(e digested) bool {
		if was, _ := old.get(e.Name); was.digest != e.digest {
			d.Put = append(d.Put, e.Entry)
		}
		return true
	})
	old.scan("", func(e digested) bool {
		if _, ok := c.get(e.Name); !ok {
			d.Delete = append(d.Delete, e.Name)
		}
		return true
	})
	return d
}

// Subset returns the keys that the site should hold. It is nil for an empty catalog.
func (c *Catalog) Subset() (s command.Subset) {
	e, _ := c.Get(EntrySubset)
	if json.Unmarshal(e.Value, &s) != nil {
		return nil // an invalid entry grants no keys
	}
	return command.NewSubset(s...)
}

// Cluster returns the description of the cluster. It is zero for an empty catalog.
func (c *Catalog) Cluster() (info ClusterInfo) {
	e, _ := c.Get(EntryCluster)
	_ = json.Unmarshal(e.Value, &info) // an invalid entry describes no cluster
	return info
}

// AppendEntry appends the encoding of e to b.
func AppendEntry(b []byte, e Entry) []byte {
	b = bytesutil.AppendText(bytesutil.AppendText(b, e.Name), e.Value)
	return binary.AppendUvarint(binary.AppendUvarint(b, e.CreateRevision), e.ModifyRevision)
}

// DecodeEntry reads an entry that AppendEntry has encoded. Its value is a copy. The caller must
// check f for failure.
func DecodeEntry(f *bytesutil.Fields) Entry {
	return Entry{Name: string(f.Bytes()), Value: append([]byte(nil), f.Bytes()...), CreateRevision: f.Uvarint(), ModifyRevision: f.Uvarint()}
}
