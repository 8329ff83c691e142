package document

import (
	"bytes"
	"path"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
)

const (
	// PlainFlags are the flags of a number, a Boolean, null or a date.
	PlainFlags = keyrecord.DocumentFlags + uint64(kindPlain)
	// QuotedFlags are the flags of a string such as "42", which without them would inherit the type of a number that it overrides.
	QuotedFlags = keyrecord.DocumentFlags + uint64(kindString)
)

const typeString = "string"

var booleanWord = regexp.MustCompile(`^(?i:true|false|yes|no|on|off)$`)

// plainType returns the name of the type that text has without quotes. The web UI uses these names too (ui/kit/types.js).
func plainType(text string) string {
	switch tag := plainTag(text); {
	case tag == "!!null":
		return "null"
	case booleanWord.MatchString(text):
		return "Boolean"
	case tag == "!!int", tag == "!!float", decimalNumber.MatchString(text):
		return "number"
	case tag == "!!timestamp":
		return "date"
	case typedElsewhere.MatchString(text):
		return "unquoted value"
	}
	return typeString
}

// looksTyped reports whether a value can be something other than a string. An empty value is a string, unless its flags make it null.
func looksTyped(value string) bool { return value != "" && plainType(value) != typeString }

// hasTypeOf reports whether value is not an ordinary string, and has the type of the key old.
func hasTypeOf(old command.Record, value []byte) bool {
	switch k, _ := decodeFlags(old.Flags); {
	case k == kindBinary:
		return !utf8.Valid(value)
	case k == kindPlain:
		_, portable := jsonLiteral(string(value))
		_, wasPortable := jsonLiteral(string(old.Value))
		if wasPortable && !portable { // JSON would get a string such as "off" in place of true.
			return false
		}
		return looksTyped(string(value)) && plainType(string(value)) == plainType(string(old.Value))
	}
	return old.Flags == QuotedFlags && looksTyped(string(value))
}

// DependsOnType reports whether a put needs the old record for KeepType. If not, its flags are 0. A value that is not
// UTF-8 needs none, because it is rendered as binary whatever its flags are.
func DependsOnType(key string, value []byte) bool {
	return looksTyped(string(bytes.TrimSpace(value))) || (!strings.HasSuffix(key, "/") && looksTyped(path.Base(key)))
}

// KeepType returns the flags for a value that replaces the record old: those of its type if the value has that type, and
// otherwise those of a string. If the value looks like a number or a Boolean but becomes a string, lost names the old type.
func KeepType(old command.Record, value []byte) (flags uint64, lost string) {
	if hasTypeOf(old, value) {
		return old.Flags, ""
	}
	k, plainName := decodeFlags(old.Flags)
	if k == kindPlain && looksTyped(string(bytes.TrimSpace(value))) {
		lost = plainType(string(old.Value))
	}
	return encodeFlags(kindString, plainName), lost
}

// Text returns the value of a key for a format without types, in which a null is empty.
func Text(r command.Record) []byte {
	if k, _ := decodeFlags(r.Flags); k == kindPlain && isNull(string(r.Value)) {
		return nil
	}
	return r.Value
}

func isNull(text string) bool { return plainTag(text) == "!!null" }
