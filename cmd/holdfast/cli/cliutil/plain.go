package cliutil

import (
	"regexp"
	"strings"
)

// rewrites replaces the wording of Go's libraries and of the HTTP API in error messages. It works
// on text, because many errors reach the command line from a server or without their type.
var rewrites = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{regexp.MustCompile(`json: unknown field`), "unknown field"},
	{regexp.MustCompile(`strconv\.ParseBool: parsing (".*?"): invalid syntax`), "$1 is not true or false"},
	{regexp.MustCompile(`strconv\.\w+: parsing (".*?"): invalid syntax`), "$1 is not a valid number"},
	{regexp.MustCompile(`strconv\.\w+: parsing (".*?"): value out of range`), "$1 is out of range"},
	{regexp.MustCompile(`time: (?:invalid|missing unit in|unknown unit ".*?" in) duration (".*?")`), "$1 is not a duration such as 5s or 2m30s"},
	{regexp.MustCompile(`parsing time (".*?") as ".*?": cannot parse ".*?" as ".*?"`), "$1 is not a time such as 2026-03-01T14:05:00Z"},
	{
		regexp.MustCompile(`(?:yaml: unmarshal errors: )?(line \d+): cannot unmarshal !!\w+ .*?into map\[string\]interface \{\}`),
		"$1: expected settings in the form name: value",
	},
	{regexp.MustCompile(` looking for beginning of value`), " where a JSON value should begin"},
	{regexp.MustCompile(` looking for beginning of object key string`), " where a quoted field name should begin"},
	{regexp.MustCompile(`\b(?:Get|Put|Post|Delete|Head) "https?://[^"/]*/(?:v1/[^"]*|readyz|healthz|metrics)": `), ""},
	{regexp.MustCompile(`context deadline exceeded`), "timed out"},
	{regexp.MustCompile(`\. The anonymous token is used implicitly when a request does not specify a token\.`), ""},
	{regexp.MustCompile(`within max_stale\b`), "within --max-stale"},
}

// jsonTypeError matches the text of a json.UnmarshalTypeError. Its groups are the JSON value that
// was found, the field if there is one, and the Go type.
var jsonTypeError = regexp.MustCompile(`json: cannot unmarshal (\w+(?: [-\d]\S*)?) into (?:Go (?:struct field [^ .]*\.?(\S*)|value)|\.?(\S+)) of type ([\w.\[\]*]+(?: ?\{.*\})?)`)

// Plain rewrites the parts of an error message that show Go types or the internals of a library.
func Plain(message string) string {
	message = jsonTypeError.ReplaceAllStringFunc(message, func(text string) string {
		m := jsonTypeError.FindStringSubmatch(text)
		text = "unexpected JSON " + m[1]
		if field := m[2] + m[3]; field != "" {
			text += " in the field " + field
		}
		if want := jsonKind(m[4]); want != "" {
			text += " (expected " + want + ")"
		}
		return text
	})
	for _, r := range rewrites {
		message = r.pattern.ReplaceAllString(message, r.with)
	}
	return message
}

// jsonKind describes the JSON values that a Go type accepts, or returns "" if its name does not tell.
func jsonKind(goType string) string {
	switch t := strings.TrimPrefix(goType, "*"); {
	case t == "string":
		return "a string"
	case t == "[]uint8":
		return "a base64 string"
	case t == "bool":
		return "true or false"
	case strings.HasPrefix(t, "[]"):
		return "an array"
	case strings.HasPrefix(t, "map["), strings.HasPrefix(t, "struct"):
		return "an object"
	case strings.Contains(t, "."):
		return ""
	case strings.HasPrefix(t, "uint"):
		return "a whole number, 0 or more"
	case strings.HasPrefix(t, "int"), strings.HasPrefix(t, "float"):
		return "a number"
	}
	return ""
}
