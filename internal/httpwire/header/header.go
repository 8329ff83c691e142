// Package header holds the header of an HTTP response without using a map. Filling, sorting and
// clearing a map would take a tenth of the time of a short read.
package header

import (
	"cmp"
	"net/http"
)

// Field is one line of a header. Its name is in canonical form.
type Field struct{ Name, Value string }

// List is an HTTP header. It keeps its fields in a slice until Map is called. The zero value is an
// empty header.
type List struct {
	fields []Field
	asMap  http.Header
	mapped bool // the fields are in asMap
}

// Set replaces all values of a field.
func (l *List) Set(name, value string) {
	if l.mapped {
		l.asMap[name] = []string{value}
		return
	}
	for i := range l.fields {
		if l.fields[i].Name == name {
			l.fields[i].Value = value
			return
		}
	}
	l.fields = append(l.fields, Field{name, value})
}

// Map returns the header as an http.Header. Changes to the map also change the list.
func (l *List) Map() http.Header {
	if l.asMap == nil {
		l.asMap = http.Header{}
	}
	if !l.mapped {
		for _, f := range l.fields {
			l.asMap[f.Name] = []string{f.Value}
		}
		l.mapped = true
	}
	return l.asMap
}

// Fields returns all fields. Multiple values of one name are in their original order. The caller
// may reorder the result, which is valid until the next method call.
func (l *List) Fields() []Field {
	if l.mapped {
		l.fields = l.fields[:0]
		for name, values := range l.asMap {
			for _, v := range values {
				l.fields = append(l.fields, Field{name, v})
			}
		}
	}
	return l.fields
}

// Reset empties the list, and keeps its memory.
func (l *List) Reset() {
	if l.mapped {
		clear(l.asMap)
	}
	l.fields, l.mapped = l.fields[:0], false
}

// Head holds the status and the header fields of a response. Response writers embed it to implement
// the methods that do not depend on how the response is sent. The zero value is ready to use.
type Head struct {
	list    List
	status  int
	written bool
}

// Header implements http.ResponseWriter.
func (h *Head) Header() http.Header { return h.list.Map() }

// SetHeader sets a field at less cost than Header does. The name must be in canonical form.
func (h *Head) SetHeader(name, value string) { h.list.Set(name, value) }

// Fields returns the header fields, as [List.Fields] does.
func (h *Head) Fields() []Field { return h.list.Fields() }

// Status returns the status that was set last, or 200 if none was set.
func (h *Head) Status() int { return cmp.Or(h.status, http.StatusOK) }

// Written reports whether the head is final.
func (h *Head) Written() bool { return h.written }

// WriteHeader implements http.ResponseWriter. The status can be changed until the head is final.
func (h *Head) WriteHeader(status int) {
	if !h.written {
		h.status = status
	}
}

// WriteHeaderNow makes the head final.
func (h *Head) WriteHeaderNow() { h.written = true }

// Reset prepares the head for another response, and keeps its memory.
func (h *Head) Reset() {
	h.list.Reset()
	h.status, h.written = 0, false
}
