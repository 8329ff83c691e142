package http

import (
	"bytes"
	"encoding/json"
	"io"
	"slices"
	"strconv"
)

// pair is one record of a bulk upload. encoding/json matches the names of its
// fields whatever their case, reads flags exactly, and takes null for an empty value.
type pair struct {
	Key       string
	Flags     uint64
	Value     []byte // standard base64
	Namespace string
	Partition string
}

// pairFields are those that a record may have: what pair has, and what records have besides where the
// API shows them, which says nothing of what is to be written.
var pairFields = bytes.Fields([]byte("key flags value namespace partition LockIndex CreateIndex ModifyIndex Session"))

// noValue is the value of a pair as long as none was read, not even null. It is told by where it lies.
var noValue = []byte{0}

func (p *pair) hasValue() bool { return len(p.Value) != 1 || &p.Value[0] != &noValue[0] }

// unknownField returns the name of the first field of an object, which is valid JSON, that is not
// among those known. A decoder that refuses such fields takes three times as long as one that does not.
func unknownField(object []byte, known [][]byte) (name string, found bool) {
	for i, depth := 0, 0; i < len(object); i++ {
		switch object[i] {
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		case '"':
			begin := i
			for i++; object[i] != '"'; i++ {
				if i += plain(object[i:]); object[i] == '"' {
					break
				}
				i++ // over what is escaped
			}
			if depth != 1 || !isName(object[i+1:]) {
				continue
			}
			field := object[begin+1 : i]
			if bytes.IndexByte(field, '\\') >= 0 {
				_ = json.Unmarshal(object[begin:i+1], &name) // valid, as above
				field = []byte(name)
			}
			if !slices.ContainsFunc(known, func(k []byte) bool { return bytes.EqualFold(k, field) }) {
				return string(field), true
			}
		}
	}
	return "", false
}

// isName reports whether a string that this follows is the name of a field.
func isName(after []byte) bool {
	for _, c := range after {
		if c > ' ' {
			return c == ':'
		}
	}
	return false
}

// recordReader takes the records of a bulk upload off a stream: the elements
// of one JSON array, or JSON objects one after the other. It finds where each
// object ends before anything is decoded, so that none can take more memory
// than allowed.
type recordReader struct {
	r   io.Reader
	max int // bytes of one record

	// starved is called before a read that may block.
	starved func()

	buf        []byte
	start, end int // what of buf is still to be looked at
	marked     int // bytes of a byte-order mark that were skipped
	begun      bool
	array      bool // the input is one JSON array
	closed     bool // and it has ended
	separated  bool // a comma came after the last element
	elements   int
}

func newRecordReader(r io.Reader, limit int64, starved func()) *recordReader {
	return &recordReader{r: r, max: int(limit), starved: starved, buf: make([]byte, 64<<10)}
}

// next returns the next record. io.EOF says that the input was complete.
func (rr *recordReader) next() (p pair, err error) {
	object, err := rr.object()
	if err != nil {
		return pair{}, err
	}
	p.Value = noValue
	if err := decode(object, &p); err != nil {
		return pair{}, badRequest("it is not a record: " + err.Error())
	}
	if !p.hasValue() {
		// A record may say nothing of an empty value. One that calls its value something else would empty the key.
		if name, found := unknownField(object, pairFields); found {
			return p, badRequest("it has no value, and the unknown field " + strconv.Quote(name)).advise("a record has key, flags and value")
		}
		p.Value = nil
	}
	return p, nil
}

// object returns the bytes of the next JSON object, valid until the next call.
func (rr *recordReader) object() ([]byte, error) {
	for {
		c, err := rr.visible()
		switch {
		case err == io.EOF:
			if rr.array && !rr.closed {
				return nil, badRequest("the input ended inside its array")
			}
			return nil, io.EOF
		case err != nil:
			return nil, err
		case rr.closed:
			return nil, badRequest("the input goes on after its array")
		case !rr.begun && rr.marked < len(byteOrderMark) && c == byteOrderMark[rr.marked]:
			rr.marked++
			rr.start++
			continue
		case !rr.begun && seemsUTF16(rr.buf[rr.start:rr.end]):
			return nil, badRequest(errUTF16.Error())
		case c == '[' && !rr.begun:
			rr.begun, rr.array = true, true
			rr.start++
			continue
		case c == ']' && rr.array && (rr.elements == 0 || !rr.separated):
			rr.closed = true
			rr.start++
			continue
		case c == ',' && rr.array && rr.elements > 0 && !rr.separated:
			rr.separated = true
			rr.start++
			continue
		case c == '{' && (!rr.array || rr.elements == 0 || rr.separated):
			rr.begun, rr.separated = true, false
			rr.elements++
			return rr.balanced()
		default:
			return nil, badRequest("expected a JSON object, found " + strconv.QuoteRune(rune(c)))
		}
	}
}

// visible skips white space and returns the byte that follows, without taking
// it.
func (rr *recordReader) visible() (byte, error) {
	for {
		for ; rr.start < rr.end; rr.start++ {
			switch c := rr.buf[rr.start]; c {
			case ' ', '\t', '\r', '\n':
			default:
				return c, nil
			}
		}
		if err := rr.fill(); err != nil {
			return 0, err
		}
	}
}

// balanced takes one object, from the brace at start to the one that closes it.
func (rr *recordReader) balanced() ([]byte, error) {
	var (
		depth   int
		quoted  bool
		escaped bool
	)
	for i := 0; ; {
		for ; rr.start+i < rr.end; i++ {
			c := rr.buf[rr.start+i]
			switch {
			case escaped:
				escaped = false
			case quoted:
				if c == '\\' {
					escaped = true
				} else if c == '"' {
					quoted = false
				} else {
					i += plain(rr.buf[rr.start+i:rr.end]) - 1
				}
			case c == '"':
				quoted = true
			case c == '{':
				depth++
			case c == '}':
				if depth--; depth == 0 {
					object := rr.buf[rr.start : rr.start+i+1]
					rr.start += i + 1
					return object, nil
				}
			}
		}
		if i > rr.max {
			return nil, tooLarge("it is too large (more than "+strconv.Itoa(rr.max)+" bytes of JSON)", hintMaxValue)
		}
		if err := rr.fill(); err == io.EOF {
			return nil, badRequest("the input ended inside it")
		} else if err != nil {
			return nil, err
		}
	}
}

// plain counts the bytes before the first quote or backslash.
func plain(b []byte) int {
	if i := bytes.IndexByte(b, '"'); i >= 0 {
		b = b[:i]
	}
	if i := bytes.IndexByte(b, '\\'); i >= 0 {
		b = b[:i]
	}
	return len(b)
}

// fill reads more, keeping what is still to be looked at.
func (rr *recordReader) fill() error {
	if rr.start > 0 {
		rr.end = copy(rr.buf, rr.buf[rr.start:rr.end])
		rr.start = 0
	}
	if rr.end == len(rr.buf) {
		rr.buf = append(rr.buf, make([]byte, len(rr.buf))...)
	}
	rr.starved()
	n, err := rr.r.Read(rr.buf[rr.end:])
	rr.end += n
	if n > 0 {
		return nil
	}
	return err
}
