package http

import (
	"bytes"
	"cmp"
	"encoding/json"
	nethttp "net/http"
	"regexp"
	"regexp/syntax"
	"time"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/kvjson"
)

const (
	// searchLimit is the default maximum number of matches.
	searchLimit = 1000
	// A page of a search ends after searchPageKeys keys or searchPageTime. The client then gets a
	// progress line, and other paged responses get a turn.
	searchPageKeys = 20_000
	searchPageTime = 50 * time.Millisecond
	// maxPattern limits the search pattern in bytes, and maxProgram limits the compiled expression
	// in instructions. Matching may execute every instruction for each byte of a value.
	maxPattern = 256
	maxProgram = maxPattern + 64
	// excerptBefore is the number of bytes that an excerpt shows before a match. excerptSize limits
	// both the match and the text after it.
	excerptBefore, excerptSize = 32, 96
)

// search holds the parameters of a search request.
type search struct {
	prefix, separator string
	pattern           *regexp.Regexp // nil matches every key
	inKeys, inValues  bool
	// lowerText is the text of a case-insensitive search in lower case, or nil if the text is not ASCII.
	lowerText, buffer []byte
	limit             uint64
	// past is set if the request names a revision. Folder sizes are then omitted, because they are
	// stored only for the current state.
	past bool
}

// searchMatch is one result line. It describes a key or, if the request has a separator, a folder
// of keys.
type searchMatch struct {
	Key         string
	Folder      bool            `json:",omitempty"`
	Keys        uint64          `json:",omitempty"`
	Bytes       uint64          // size of the value, or of the folder as with ?count
	ModifyIndex uint64          `json:",omitempty"`
	Locked      bool            `json:",omitempty"`
	Time        time.Time       `json:",omitzero"`
	Author      json.RawMessage `json:",omitempty"`
	// Excerpt holds the text before the first match in the value, the match, and the text after it.
	Excerpt []string `json:",omitempty"`
}

// searchProgress is the line that ends each page.
type searchProgress struct {
	Scanned, Matched uint64
	// Done marks the last line. More reports whether the limit has excluded a match.
	Done bool `json:",omitempty"`
	More bool `json:",omitempty"`

	rest command.Range // the keys of the following pages
}

// getSearch serves GET /v1/search/PREFIX. The search has no time limit, and continues for as long
// as the client reads the response.
func (s *Server) getSearch(x *Exchange) error {
	opts, err := x.prefixReadOptions(x.PathArg())
	revision, badRevision := x.pastRevision(&opts)
	wanted, badSearch := x.readSearch()
	if err = cmp.Or(err, badRevision, badSearch); err == nil {
		err = x.AwaitIndex(command.Target{Kind: command.TargetPrefix, Key: x.PathArg()}, opts)
	}
	if err != nil {
		return err
	}

	x.betweenPages()
	info, err := x.Store.Read(x.Context(), opts, func(command.View) error { return nil })
	fill(&revision, info.Revision)
	reached := searchProgress{rest: x.keyRange(wanted.prefix)}
	if folder := folderOf(reached.rest.After, wanted.prefix, wanted.separator); folder != "" {
		reached.rest.After = command.Range{Prefix: folder}.End()
	}
	x.ContinueFrom(&info, wanted.prefix)
	nextPage := func() error {
		from := reached // a read may be evaluated twice
		return x.pageAt(revision, func(v command.View) (err error) {
			out := bytes.NewBuffer(x.out)
			reached, err = wanted.page(v, revision, from, out)
			x.out = out.Bytes()
			return err
		})
	}
	if err == nil {
		err = nextPage()
	}
	if err != nil {
		return x.FailRead(&info, err)
	}

	x.ReadHeaders(&info, max(revision, 1))
	x.markHiddenKeys(wanted.prefix, revision)
	x.Writer.Header()["Content-Type"] = kindNDJSON
	x.begin(nethttp.StatusOK)

	for {
		x.chargePiece(len(x.out))
		x.extendWriteDeadline()
		if x.write(x.out) != nil || reached.Done || x.Context().Value(headKey{}) != nil {
			return nil
		}
		// If the client is gone, the next write fails.
		_ = nethttp.NewResponseController(x.Writer).Flush()
		x.betweenPages()
		if cmp.Or(x.Context().Err(), s.stopping.Err()) != nil || nextPage() != nil {
			panic(nethttp.ErrAbortHandler)
		}
	}
}

// readSearch parses the parameters of a search request.
func (x *Exchange) readSearch() (s search, err error) {
	in := x.Query.Get(ParamIn)
	s = search{
		prefix: x.PathArg(), separator: x.Query.Get(ParamSeparator), past: x.Query.Has(ParamRev),
		inKeys: in == "" || in == "keys", inValues: in == "" || in == "values",
	}
	if !s.inKeys && !s.inValues {
		return s, BadRequest("Invalid in: must be keys or values").Advise("omit it to search both")
	}
	if s.limit, err = x.Query.PositiveNumber(ParamLimit); err != nil {
		return s, err
	}
	fill(&s.limit, searchLimit)
	text, match := x.Query.Get(ParamQ), cmp.Or(x.Query.Get(ParamMatch), "text")
	if match == "text" {
		s.lowerText = lowerASCII(nil, text)
	}
	s.pattern, err = compilePattern(text, match)
	return s, err
}

// compilePattern compiles text for the given match mode: text (case-insensitive), case
// or regexp. It returns nil for an empty text.
func compilePattern(text, match string) (*regexp.Regexp, error) {
	expression, known := map[string]string{
		"text": "(?i)" + regexp.QuoteMeta(text), "case": regexp.QuoteMeta(text), "regexp": text,
	}[match]
	switch {
	case !known:
		return nil, BadRequest("Invalid match: must be text, case or regexp")
	case len(text) > maxPattern:
		return nil, BadRequest("Invalid q: it is too long (" + SizesOf(int64(len(text)), maxPattern) + ")").Advise("search for a shorter text")
	case text == "":
		return nil, nil
	}
	parsed, err := syntax.Parse(expression, syntax.Perl)
	if err != nil {
		return nil, BadRequest("Invalid q: " + err.Error())
	}
	if program, err := syntax.Compile(parsed.Simplify()); err != nil || len(program.Inst) > maxProgram {
		return nil, BadRequest("Invalid q: the expression is too complex").Advise("use + or * instead of large repeat counts")
	}
	return regexp.Compile(expression)
}

// page writes one page of matches, starting at the given position, followed by a progress line. It
// returns the position for the next page.
func (s *search) page(v command.View, revision uint64, at searchProgress, out *bytes.Buffer) (searchProgress, error) {
	lines, began, last := json.NewEncoder(out), time.Now(), at.Scanned+searchPageKeys
	// The scan stops at each matching folder, and restarts after it.
	for full := false; !full && !at.Done; {
		var failed error
		at.Done = true
		err := v.ScanAt(at.rest, revision, func(rec command.Record) bool {
			inValue, matches := s.find(&rec)
			at.More = matches && at.Matched == s.limit
			if at.More {
				return false
			}
			at.Scanned++
			at.rest = at.rest.Past(rec.Key)
			var m searchMatch
			if matches {
				at.Matched++
				m, failed = s.describe(v, &rec, inValue)
				failed = cmp.Or(failed, lines.Encode(m))
			}
			if m.Folder {
				at.rest = at.rest.PastPrefix(m.Key)
			}
			full = at.Scanned == last || out.Len() >= streamPiece || time.Since(began) > searchPageTime
			keepScanning := !full && failed == nil && !m.Folder
			at.Done = keepScanning // stays true if this was the last key
			return keepScanning
		})
		if err = cmp.Or(err, failed); err != nil {
			return at, err
		}
	}
	return at, lines.Encode(at)
}

// find reports whether a record matches. inValue is the byte range of the match in the value, or
// zero if only the key matches.
func (s *search) find(rec *command.Record) (inValue [2]int, matches bool) {
	if s.pattern == nil {
		return inValue, true
	}
	if s.inValues && mayMatch(s, rec.Value) {
		if at := s.pattern.FindIndex(rec.Value); at != nil {
			return [2]int(at), true
		}
	}
	name := rec.Key[len(s.prefix):]
	return inValue, s.inKeys && mayMatch(s, name) && s.pattern.MatchString(name)
}

// mayMatch rules out most ASCII texts in a case-insensitive search, for which package regexp has no fast path.
func mayMatch[T string | []byte](s *search, text T) bool {
	if s.lowerText == nil {
		return true
	}
	lower := lowerASCII(s.buffer, text)
	if lower == nil {
		return true
	}
	s.buffer = lower
	return bytes.Contains(lower, s.lowerText)
}

// lowerASCII returns text in lower case, or nil if it is not ASCII. It reuses the memory of b.
func lowerASCII[T string | []byte](b []byte, text T) []byte {
	b = append(b[:0], text...)
	for i, c := range b {
		if c >= utf8.RuneSelf {
			return nil
		} else if 'A' <= c && c <= 'Z' {
			b[i] = c - 'A' + 'a'
		}
	}
	return b
}

// describe builds the result line for a matching record.
func (s *search) describe(v command.View, rec *command.Record, inValue [2]int) (m searchMatch, err error) {
	if folder := folderOf(rec.Key, s.prefix, s.separator); folder != "" {
		m = searchMatch{Key: folder, Folder: true}
		if !s.past {
			m.Keys, m.Bytes, err = v.TreeSize(folder)
		}
		return m, err
	}
	m = searchMatch{
		Key: rec.Key, Bytes: uint64(len(rec.Value)), ModifyIndex: rec.ModifyRevision, Locked: rec.Session != "",
		Excerpt: excerpt(rec.Value, inValue[0], inValue[1]),
	}
	// The time and author are optional, so that a new replica can be searched before it has
	// received its history.
	_ = v.KeyHistory(rec.Key, func(ch command.Change) bool {
		if ch.At.Revision == rec.ModifyRevision {
			m.Time = ch.Wall.UTC()
			if a := command.DecodeAuthor(ch.Author); a != nil {
				m.Author = kvjson.AppendAuthor(nil, a)
			}
		}
		return false
	})
	return m, nil
}

// excerpt returns the match value[from:to] and the text around it, cut at character boundaries. It
// returns nil if those bytes are not text.
func excerpt(value []byte, from, to int) []string {
	boundary := func(i int) int {
		i = min(max(i, 0), len(value))
		for most := min(i+utf8.UTFMax, len(value)); i < most && !utf8.RuneStart(value[i]); {
			i++
		}
		return i
	}
	to = boundary(min(to, from+excerptSize))
	begin, end := min(boundary(from-excerptBefore), from), boundary(to+excerptSize)
	if shown := value[begin:end]; !utf8.Valid(shown) || bytes.IndexByte(shown, 0) >= 0 {
		return nil
	}
	return []string{string(value[begin:from]), string(value[from:to]), string(value[to:end])}
}
