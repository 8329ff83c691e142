package jsonenc

// Indenter formats JSON like json.Indent with four spaces, but accepts its input in pieces. The input
// must be valid JSON. The zero value is ready to use.
type Indenter struct {
	depth         int
	opened        bool // after an opening bracket; an empty array or object stays on one line
	text, escaped bool // inside a string, and after a backslash in it
	piece         []byte
}

// Indent returns the indented form of the next piece of input. The result is valid until the next call.
func (in *Indenter) Indent(b []byte) []byte {
	out := in.piece[:0]
	for _, c := range b {
		if in.text {
			out = append(out, c)
			in.text = in.escaped || c != '"'
			in.escaped = !in.escaped && c == '\\'
			continue
		}
		switch c {
		case ' ', '\t', '\r', '\n':
			continue
		case ']', '}':
			in.depth--
			if !in.opened {
				out = in.line(out)
			}
			in.opened = false
			out = append(out, c)
			continue
		}
		if in.opened {
			out, in.opened = in.line(out), false
		}
		out = append(out, c)
		switch c {
		case '[', '{':
			in.depth++
			in.opened = true
		case ',':
			out = in.line(out)
		case ':':
			out = append(out, ' ')
		case '"':
			in.text = true
		}
	}
	in.piece = out
	return out
}

// line appends a line break and the current indentation.
func (in *Indenter) line(out []byte) []byte {
	out = append(out, '\n')
	for range in.depth {
		out = append(out, "    "...)
	}
	return out
}
