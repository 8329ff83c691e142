// Package header gathers the header of an HTTP response without a map. To fill, sort and clear
// one takes a tenth of the time of a short read.
package header

import "net/http"

// Field is one line of a header. Its name is in canonical form.
type Field struct{ Name, Value string }

// List is a header. It keeps its fields in a slice until somebody asks for a map. The zero value is empty.
type List struct {
	fields []Field
	asMap  http.Header
	mapped bool // asMap has the fields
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

// Map returns the header as net/http has it. Changes to the map are changes to the list.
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

// Fields lists the fields, the values of one name in their order. The caller may reorder the
// result, which is valid until the next call of a method.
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
