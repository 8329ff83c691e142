package client

import (
	"bytes"
	"encoding/base64"
	"strconv"
)

// parseEntry is a fast path for decoding a JSON array with one entry in the exact format that nodes
// produce. For any other input it returns false, and the caller falls back to encoding/json, which
// is several times slower.
func parseEntry(b []byte) (e entry, ok bool) {
	p := entryParser{left: b}
	p.literal(`[{"LockIndex":`)
	e.LockIndex = p.number()
	p.literal(`,"Key":"`)
	e.Key = string(p.text())
	p.literal(`,"Flags":`)
	e.Flags = p.number()
	p.literal(`,"Value":`)
	if !p.failed && bytes.HasPrefix(p.left, []byte("null")) {
		p.literal("null")
	} else {
		p.literal(`"`)
		e.Value = p.base64()
	}
	p.literal(`,"CreateIndex":`)
	e.CreateIndex = p.number()
	p.literal(`,"ModifyIndex":`)
	e.ModifyIndex = p.number()
	if !p.failed && bytes.HasPrefix(p.left, []byte(",")) {
		p.literal(`,"Session":"`)
		e.Session = string(p.text())
	}
	p.literal("}]")
	return e, !p.failed && len(p.left) == 0
}

// entryParser consumes the tokens of an entry. It sets failed at the first unexpected input.
type entryParser struct {
	left   []byte
	failed bool
}

func (p *entryParser) literal(s string) {
	if p.failed || len(p.left) < len(s) || string(p.left[:len(s)]) != s {
		p.failed = true
		return
	}
	p.left = p.left[len(s):]
}

func (p *entryParser) number() uint64 {
	n := 0
	for n < len(p.left) && '0' <= p.left[n] && p.left[n] <= '9' {
		n++
	}
	v, err := strconv.ParseUint(string(p.left[:n]), 10, 64)
	if err != nil || p.failed {
		p.failed = true
		return 0
	}
	p.left = p.left[n:]
	return v
}

// text consumes a string up to and including its closing quote. It fails if the string contains an
// escape.
func (p *entryParser) text() []byte {
	n := bytes.IndexByte(p.left, '"')
	if p.failed || n < 0 || bytes.IndexByte(p.left[:n], '\\') >= 0 {
		p.failed = true
		return nil
	}
	s := p.left[:n]
	p.left = p.left[n+1:]
	return s
}

func (p *entryParser) base64() []byte {
	s := p.text()
	v := make([]byte, base64.StdEncoding.DecodedLen(len(s)))
	n, err := base64.StdEncoding.Decode(v, s)
	if err != nil {
		p.failed = true
	}
	return v[:n]
}
