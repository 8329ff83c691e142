package protocol

import (
	"crypto/sha256"
	"encoding/binary"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// An upstream normally sends the difference between the edge's catalog and its own with each plan and
// update. If it does not know the edge's catalog, or if the difference is large, it declares a gap
// instead. The edge then reconciles the two catalogs with MethodCatalog: it compares the digests of
// ever smaller ranges of names, and fetches the entries that differ in pages.

// CatalogGap says what a difference of catalogs has left out.
type CatalogGap uint8

const (
	GapNone      CatalogGap = iota
	GapAdditions            // only new entries that may wait
	GapAny                  // anything; the difference is empty
)

func decodeGap(f *bytesutil.Fields) CatalogGap {
	gap := CatalogGap(f.Byte())
	if gap > GapAny {
		f.Fail("a kind of gap")
	}
	return gap
}

// standsAlone reports whether an entry belongs to one session or token. Nothing else depends on such
// an entry, so an edge can delete it ahead of other changes. All other entries must change together:
// without one of its policies, for example, a token may have more rights.
func standsAlone(name string) bool {
	setting, isSetting := strings.CutPrefix(name, edgedb.EntryOfSetting)
	return (isSetting && command.IsSettingOfOneToken(setting)) || strings.HasPrefix(name, edgedb.EntryOfSession)
}

// MayWait reports whether an edge can get a new entry after the other changes of its catalog. That
// excludes the token of a client certificate, whose client would be anonymous without it.
func MayWait(e edgedb.Entry) bool {
	return standsAlone(e.Name) && !acl.MayHaveCertificates(e.Value)
}

// IsPartial reports whether a catalog still lacks entries that may wait.
func IsPartial(c *edgedb.Catalog) bool {
	_, partial := c.Get(edgedb.EntryPartial)
	return partial
}

// EntrySize returns the number of bytes that an entry adds to a page.
func EntrySize(e edgedb.Entry) int { return len(e.Name) + len(e.Value) }

func appendDiff(b []byte, d edgedb.CatalogDiff) []byte {
	b = binary.AppendUvarint(b, uint64(len(d.Put)))
	for _, e := range d.Put {
		b = edgedb.AppendEntry(b, e)
	}
	b = binary.AppendUvarint(b, uint64(len(d.Delete)))
	for _, name := range d.Delete {
		b = bytesutil.AppendText(b, name)
	}
	return b
}

func decodeDiff(f *bytesutil.Fields) edgedb.CatalogDiff {
	return edgedb.CatalogDiff{Put: decodeList(f, edgedb.DecodeEntry), Delete: decodeList(f, decodeString)}
}

const (
	// MaxListed is the number of entries that a probe may list. An edge divides a range that has more
	// into up to probeFanOut ranges.
	MaxListed   = 16
	probeFanOut = 16
)

// CatalogRequest is the request of MethodCatalog.
type CatalogRequest struct {
	MaxBytes int
	// Additions is set if the edge also wants the new entries that may wait.
	Additions bool
	// Probes have ascending ranges that do not overlap.
	Probes []Probe
}

// Probe describes what an edge has in a range of its catalog: either each entry, or only their digest.
type Probe struct {
	edgedb.NameRange
	Lists   bool
	Entries []Fingerprint // if lists is set
	Digest  uint64        // otherwise
}

// Fingerprint identifies an entry by a hash of its name, and by its digest.
type Fingerprint struct{ Name, Digest uint64 }

// HashName returns the hash that stands for the name of an entry in a Fingerprint.
func HashName(name string) uint64 {
	sum := sha256.Sum256([]byte(name))
	return binary.BigEndian.Uint64(sum[:])
}

func (p *Probe) append(b []byte) []byte {
	b = append(bytesutil.AppendText(bytesutil.AppendText(b, p.From), p.To), Flags(p.Lists))
	if !p.Lists {
		return binary.BigEndian.AppendUint64(b, p.Digest)
	}
	b = binary.AppendUvarint(b, uint64(len(p.Entries)))
	for _, e := range p.Entries {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, e.Name), e.Digest)
	}
	return b
}

func decodeProbe(f *bytesutil.Fields) Probe {
	p := Probe{From: decodeString(f), To: decodeString(f), Lists: f.Byte() != 0}
	if p.Lists {
		p.Entries = decodeList(f, func(f *bytesutil.Fields) Fingerprint { return Fingerprint{decodeDigest(f), decodeDigest(f)} })
	} else {
		p.Digest = decodeDigest(f)
	}
	if len(p.Entries) > MaxListed || (p.To != "" && p.To <= p.From) {
		f.Fail("a valid probe")
	}
	return p
}

func decodeDigest(f *bytesutil.Fields) uint64 {
	var b [8]byte
	copy(b[:], f.Take(len(b)))
	return binary.BigEndian.Uint64(b[:])
}

// Encode returns the binary encoding.
func (r *CatalogRequest) Encode() []byte {
	b := append(binary.AppendUvarint(nil, uint64(r.MaxBytes>>10)), Flags(r.Additions))
	for i := range r.Probes {
		b = r.Probes[i].append(b)
	}
	return b
}

// DecodeCatalogRequest rejects overlapping probes, so that a request costs at most one scan of the
// catalog.
func DecodeCatalogRequest(b []byte) (CatalogRequest, error) {
	f := &bytesutil.Fields{Left: b}
	r := CatalogRequest{MaxBytes: DecodePageSize(f), Additions: f.Byte() != 0}
	if len(b) > MaxPage {
		f.Fail("a request of at most one page")
	}
	for len(f.Left) > 0 && !f.Failed() {
		p := decodeProbe(f)
		if n := len(r.Probes); n > 0 && (r.Probes[n-1].To == "" || p.From < r.Probes[n-1].To) {
			f.Fail("ascending ranges")
		}
		r.Probes = append(r.Probes, p)
	}
	return r, f.Err()
}

// CatalogPage is the response to a CatalogRequest.
type CatalogPage struct {
	// Head and Digest describe the upstream's catalog, to which the rest of the page refers.
	Head   edgedb.Head
	Digest uint64
	// Diff has the changes of that catalog since the last plan, update or page, apart from gap, so that
	// no revocation waits for the reconciliation. It also has the entries that the probes lack.
	Diff edgedb.CatalogDiff
	Gap  CatalogGap
	// Findings has one element for each probe.
	Findings []Finding
}

// Finding is an upstream's response to one probe.
type Finding struct {
	// Differs is set if the digest of a probe is not the upstream's, or if a list lacks entries that
	// the page has left out because they may wait.
	Differs bool
	// Current has a bit for each listed entry that the upstream has, too.
	Current uint64
	// Rest, unless it is empty, is the first name that was not compared, because the page
	// was full.
	Rest string
}

// Encode returns the binary encoding.
func (p *CatalogPage) Encode() []byte {
	b := append(appendDiff(binary.BigEndian.AppendUint64(p.Head.Append(nil), p.Digest), p.Diff), byte(p.Gap))
	b = binary.AppendUvarint(b, uint64(len(p.Findings)))
	for _, f := range p.Findings {
		b = bytesutil.AppendText(binary.AppendUvarint(append(b, Flags(f.Differs)), f.Current), f.Rest)
	}
	return b
}

// DecodeCatalogPage decodes a CatalogPage.
func DecodeCatalogPage(b []byte, err error) (CatalogPage, error) {
	if err != nil {
		return CatalogPage{}, err
	}
	f := &bytesutil.Fields{Left: b}
	p := CatalogPage{Head: edgedb.DecodeHead(f), Digest: decodeDigest(f), Diff: decodeDiff(f), Gap: decodeGap(f)}
	p.Findings = decodeList(f, func(f *bytesutil.Fields) Finding { return Finding{f.Byte() != 0, f.Uvarint(), decodeString(f)} })
	return p, f.Err()
}
