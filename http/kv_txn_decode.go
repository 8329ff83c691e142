package http

import (
	"bytes"
	"math"
	"slices"
	"strconv"
	"unicode/utf8"
)

// txnElement is one element of a transaction request. Field names are matched case-insensitively.
type txnElement struct {
	KV                   *txnKV
	Node, Service, Check given
}

// txnKV is an operation on keys.
type txnKV struct {
	Verb, Key string
	Value     string // base64
	Flags     uint64
	Index     uint64
	Session   string
	TTL       *string
	// Delta, Min and Max are the arguments of the verb incr.
	Delta, Min, Max *int64
	Namespace       string
	Partition       string
}

// given records whether a JSON field was present and not null.
type given bool

func (g *given) UnmarshalJSON(b []byte) error {
	*g = string(b) != "null"
	return nil
}

// decodeTxn decodes the body of a transaction. encoding/json would cost a third as much as the
// transaction itself, so it gets only the bodies that txnScanner does not recognize.
func decodeTxn(body []byte) ([]txnElement, error) {
	if elements, ok := scanTxn(body); ok {
		return elements, nil
	}
	var elements []txnElement
	err := DecodeStrictly(body, &elements)
	return elements, err
}

// txnScanner reads a transaction as client libraries write it: without whitespace between tokens,
// without escapes, and with the documented spelling of each field name. Its methods report whether
// the input had that form. It never has to explain an error, because encoding/json does.
type txnScanner struct{ left []byte }

func scanTxn(body []byte) (elements []txnElement, ok bool) {
	s := txnScanner{bytes.TrimSuffix(body, []byte("\n"))}
	ok = s.skip("[") && s.sequence("]", func() bool {
		elements = append(elements, txnElement{})
		return len(elements) <= maxTxnOps && s.element(&elements[len(elements)-1])
	})
	return elements, ok && len(s.left) == 0
}

func (s *txnScanner) element(e *txnElement) bool {
	return s.object(func() bool {
		if s.skip(`"KV":`) {
			e.KV = new(txnKV)
			return s.object(func() bool { return s.field(e.KV) })
		}
		return s.skip(`"Node":null`) || s.skip(`"Service":null`) || s.skip(`"Check":null`)
	})
}

func (s *txnScanner) field(kv *txnKV) bool {
	switch {
	case s.skip(`"Verb":`):
		return s.text(&kv.Verb)
	case s.skip(`"Key":`):
		return s.text(&kv.Key)
	case s.skip(`"Value":`):
		return s.skip("null") || s.text(&kv.Value)
	case s.skip(`"Flags":`):
		return s.number(&kv.Flags)
	case s.skip(`"Index":`):
		return s.number(&kv.Index)
	case s.skip(`"Session":`):
		return s.text(&kv.Session)
	case s.skip(`"TTL":`):
		kv.TTL = new(string)
		return s.text(kv.TTL)
	case s.skip(`"Delta":`):
		return s.signed(&kv.Delta)
	case s.skip(`"Min":`):
		return s.signed(&kv.Min)
	case s.skip(`"Max":`):
		return s.signed(&kv.Max)
	}
	return false
}

// object reads an object, and calls field for each of its fields. No name may be repeated.
func (s *txnScanner) object(field func() bool) bool {
	var names [10][]byte // as many as the method field knows
	n := 0
	return s.skip("{") && s.sequence("}", func() bool {
		name, _, _ := bytes.Cut(s.left, []byte(":"))
		if n == len(names) || slices.ContainsFunc(names[:n], func(seen []byte) bool { return bytes.Equal(seen, name) }) {
			return false
		}
		names[n] = name
		n++
		return field()
	})
}

// sequence reads one or more items that are separated by commas, and then the closing token.
func (s *txnScanner) sequence(closing string, item func() bool) bool {
	for item() {
		if !s.skip(",") {
			return s.skip(closing)
		}
	}
	return false
}

// skip consumes token if the input continues with it.
func (s *txnScanner) skip(token string) bool {
	if len(s.left) < len(token) || string(s.left[:len(token)]) != token {
		return false
	}
	s.left = s.left[len(token):]
	return true
}

func (s *txnScanner) text(into *string) bool {
	if !s.skip(`"`) {
		return false
	}
	text, rest, closed := bytes.Cut(s.left, []byte(`"`))
	for _, c := range text {
		if c < ' ' || c == '\\' {
			return false
		}
	}
	*into, s.left = string(text), rest
	return closed && utf8.Valid(text)
}

func (s *txnScanner) number(into *uint64) bool {
	n := len(s.left) - len(bytes.TrimLeft(s.left, "0123456789"))
	if n > 1 && s.left[0] == '0' {
		return false
	}
	value, err := strconv.ParseUint(string(s.left[:n]), 10, 64)
	*into, s.left = value, s.left[n:]
	return err == nil
}

func (s *txnScanner) signed(into **int64) bool {
	sign, magnitude := int64(1), uint64(0)
	if s.skip("-") {
		sign = -1
	}
	ok := s.number(&magnitude)
	*into = new(sign * int64(magnitude))
	return ok && magnitude <= math.MaxInt64
}
