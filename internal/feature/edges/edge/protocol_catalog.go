package edge

import (
	"crypto/sha256"
	"encoding/binary"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/subset"
)

// An upstream normally sends the difference between the edge's catalog and its own with each plan and
// update. If it does not know the edge's catalog, or if the difference is large, it declares a gap
// instead. The edge then reconciles the two catalogs with methodCatalog: it compares the digests of
// ever smaller ranges of names, and fetches the entries that differ in pages.

// catalogGap says what a difference of catalogs has left out.
type catalogGap uint8

const (
	gapNone      catalogGap = iota
	gapAdditions            // only new entries that may wait
	gapAny                  // anything; the difference is empty
)

func decodeGap(f *bytesutil.Fields) catalogGap {
	gap := catalogGap(f.Byte())
	if gap > gapAny {
		f.Fail("a kind of gap")
	}
	return gap
}

// standsAlone reports whether an entry belongs to one session or token. Nothing else depends on such
// an entry, so an edge can delete it ahead of other changes. All other entries must change together:
// without one of its policies, for example, a token may have more rights.
func standsAlone(name string) bool {
	setting, isSetting := strings.CutPrefix(name, subset.EntryOfSetting)
	return isSetting && command.IsSettingOfOneToken(setting) || strings.HasPrefix(name, subset.EntryOfSession)
}

// mayWait reports whether an edge can get a new entry after the other changes of its catalog. That
// excludes the token of a client certificate, whose client would be anonymous without it.
func mayWait(e subset.Entry) bool {
	return standsAlone(e.Name) && !acl.MayHaveCertificates(e.Value)
}

// isPartial reports whether a catalog still lacks entries that may wait.
func isPartial(c *subset.Catalog) bool {
	_, partial := c.Get(subset.EntryPartial)
	return partial
}

func entrySize(e subset.Entry) int { return len(e.Name) + len(e.Value) }

func appendDiff(b []byte, d subset.CatalogDiff) []byte {
	b = binary.AppendUvarint(b, uint64(len(d.Put)))
	for _, e := range d.Put {
		b = subset.AppendEntry(b, e)
	}
	b = binary.AppendUvarint(b, uint64(len(d.Delete)))
	for _, name := range d.Delete {
		b = bytesutil.AppendText(b, name)
	}
	return b
}

func decodeDiff(f *bytesutil.Fields) subset.CatalogDiff {
	return subset.CatalogDiff{Put: decodeList(f, subset.DecodeEntry), Delete: decodeList(f, decodeString)}
}

const (
	// maxListed is the number of entries that a probe may list. An edge divides a range that has more
	// into up to probeFanOut ranges.
	maxListed   = 16
	probeFanOut = 16
)

// catalogRequest is the request of methodCatalog.
type catalogRequest struct {
	maxBytes int
	// additions is set if the edge also wants the new entries that may wait.
	additions bool
	// probes have ascending ranges that do not overlap.
	probes []probe
}

// probe describes what an edge has in a range of its catalog: either each entry, or only their digest.
type probe struct {
	subset.NameRange
	lists   bool
	entries []fingerprint // if lists is set
	digest  uint64        // otherwise
}

// fingerprint identifies an entry by a hash of its name, and by its digest.
type fingerprint struct{ name, digest uint64 }

func hashName(name string) uint64 {
	sum := sha256.Sum256([]byte(name))
	return binary.BigEndian.Uint64(sum[:])
}

func (p *probe) append(b []byte) []byte {
	b = append(bytesutil.AppendText(bytesutil.AppendText(b, p.From), p.To), flags(p.lists))
	if !p.lists {
		return binary.BigEndian.AppendUint64(b, p.digest)
	}
	b = binary.AppendUvarint(b, uint64(len(p.entries)))
	for _, e := range p.entries {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, e.name), e.digest)
	}
	return b
}

func decodeProbe(f *bytesutil.Fields) probe {
	p := probe{NameRange: subset.NameRange{From: decodeString(f), To: decodeString(f)}, lists: f.Byte() != 0}
	if p.lists {
		p.entries = decodeList(f, func(f *bytesutil.Fields) fingerprint { return fingerprint{decodeDigest(f), decodeDigest(f)} })
	} else {
		p.digest = decodeDigest(f)
	}
	if len(p.entries) > maxListed || p.To != "" && p.To <= p.From {
		f.Fail("a valid probe")
	}
	return p
}

func decodeDigest(f *bytesutil.Fields) uint64 {
	var b [8]byte
	copy(b[:], f.Take(len(b)))
	return binary.BigEndian.Uint64(b[:])
}

func (r *catalogRequest) encode() []byte {
	b := append(binary.AppendUvarint(nil, uint64(r.maxBytes>>10)), flags(r.additions))
	for i := range r.probes {
		b = r.probes[i].append(b)
	}
	return b
}

// decodeCatalogRequest rejects overlapping probes, so that a request costs at most one scan of the
// catalog.
func decodeCatalogRequest(b []byte) (catalogRequest, error) {
	f := &bytesutil.Fields{Left: b}
	r := catalogRequest{maxBytes: decodePageSize(f), additions: f.Byte() != 0}
	if len(b) > maxPage {
		f.Fail("a request of at most one page")
	}
	for len(f.Left) > 0 && !f.Failed() {
		p := decodeProbe(f)
		if n := len(r.probes); n > 0 && (r.probes[n-1].To == "" || p.From < r.probes[n-1].To) {
			f.Fail("ascending ranges")
		}
		r.probes = append(r.probes, p)
	}
	return r, f.Err()
}

// catalogPage is the response to a catalogRequest.
type catalogPage struct {
	// head and digest describe the upstream's catalog, to which the rest of the page refers.
	head   subset.Head
	digest uint64
	// diff has the changes of that catalog since the last plan, update or page, apart from gap, so that
	// no revocation waits for the reconciliation. It also has the entries that the probes lack.
	diff subset.CatalogDiff
	gap  catalogGap
	// findings has one element for each probe.
	findings []finding
}

// finding is an upstream's response to one probe.
type finding struct {
	// differs is set if the digest of a probe is not the upstream's, or if a list lacks entries that
	// the page has left out because they may wait.
	differs bool
	// current has a bit for each listed entry that the upstream has, too.
	current uint64
	// rest, unless it is empty, is the name from which on the list was not compared, because the page
	// was full.
	rest string
}

func (p *catalogPage) encode() []byte {
	b := append(appendDiff(binary.BigEndian.AppendUint64(p.head.Append(nil), p.digest), p.diff), byte(p.gap))
	b = binary.AppendUvarint(b, uint64(len(p.findings)))
	for _, f := range p.findings {
		b = bytesutil.AppendText(binary.AppendUvarint(append(b, flags(f.differs)), f.current), f.rest)
	}
	return b
}

func decodeCatalogPage(b []byte, err error) (catalogPage, error) {
	if err != nil {
		return catalogPage{}, err
	}
	f := &bytesutil.Fields{Left: b}
	p := catalogPage{head: subset.DecodeHead(f), digest: decodeDigest(f), diff: decodeDiff(f), gap: decodeGap(f)}
	p.findings = decodeList(f, func(f *bytesutil.Fields) finding { return finding{f.Byte() != 0, f.Uvarint(), decodeString(f)} })
	return p, f.Err()
}
