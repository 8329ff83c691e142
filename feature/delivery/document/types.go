package document

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
)

const (
	// PlainFlags are the flags of a number, a Boolean, null or a date.
	PlainFlags = keyrecord.DocumentFlags + uint64(kindPlain)
	// QuotedFlags are the flags of a string such as "42", which without them would inherit the type of a number that it overrides.
	QuotedFlags = keyrecord.DocumentFlags + uint64(kindString)
)

const typeString, typeNull = "string", "null"

var booleanWord = regexp.MustCompile(`^(?i:true|false|yes|no|on|off)$`)

// plainType returns the name of the type that text has without quotes. The web UI uses these names too (ui/kit/types.js).
func plainType(text string) string {
	switch tag := plainTag(text); {
	case tag == "!!null":
		return typeNull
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

// LooksTyped reports whether a value can be something other than a string. An empty value is a string, unless its flags make it null.
func LooksTyped(value string) bool { return value != "" && plainType(value) != typeString }

// Fit returns the value and the flags with which value replaces the record old and keeps its type. A null takes any type, any
// type takes null, and the line end after a number or another unquoted value is dropped. The error says if the value does not fit.
func Fit(old command.Record, value []byte) (_ []byte, flags uint64, _ error) {
	k, plainName := decodeFlags(old.Flags)
	text := strings.TrimRight(string(value), "\r\n")
	was := plainType(string(old.Value))
	switch takesAny := was == typeNull || was == typeString; {
	case k != kindString && k != kindPlain, old.Flags == QuotedFlags && LooksTyped(string(value)):
		return value, old.Flags, nil
	case k == kindString:
	case LooksTyped(text) && (takesAny || isNull(text) || isSameType(string(old.Value), text)):
		return []byte(text), old.Flags, nil
	case !takesAny:
		return value, encodeFlags(kindString, plainName), fmt.Errorf("%q has the type %s, which the new value does not fit", old.Key, was)
	}
	return value, encodeFlags(kindString, plainName), nil
}

func isSameType(old, text string) bool {
	_, portable := jsonLiteral(text)
	_, wasPortable := jsonLiteral(old)
	return plainType(text) == plainType(old) && (portable || !wasPortable) // JSON would get a string such as "off" in place of true.
}

// HasType reports whether flags record a type.
func HasType(flags uint64) bool { return flags-keyrecord.DocumentFlags < 2*keyrecord.DocumentPlainName }

// Text returns the value of a key for a format without types, in which a null is empty.
func Text(r command.Record) []byte {
	if k, _ := decodeFlags(r.Flags); k == kindPlain && isNull(string(r.Value)) {
		return nil
	}
	return r.Value
}

func isNull(text string) bool { return plainTag(text) == "!!null" }
