package command

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"
)

// DecodeSession decodes the JSON form of a session. Every member does so twice for each turn at a lock,
// so the usual form is parsed without reflection.
func DecodeSession(b []byte) (Session, error) {
	if s, ok := parsePlainSession(string(b)); ok {
		return s, nil
	}
	var s Session
	err := json.Unmarshal(b, &s)
	return s, err
}

// parsePlainSession parses the output of json.Marshal for a session that has at most one check, and only
// ASCII text without escapes. It reports false if the text has another form.
func parsePlainSession(text string) (s Session, ok bool) {
	for i := range len(text) {
		if c := text[i]; c < ' ' || c > '~' || c == '\\' {
			return s, false
		}
	}
	// take consumes a value and its delimiters, if the text continues with them.
	take := func(before, after string) (value string, found bool) {
		rest, found := strings.CutPrefix(text, before)
		if found {
			value, text, _ = strings.Cut(rest, after)
		}
		return value, found
	}
	s.ID, ok = take(`{"id":"`, `"`)
	s.Name, _ = take(`,"name":"`, `"`)
	s.Node, _ = take(`,"node":"`, `"`)
	beforeBehavior := `,"behavior":"`
	if digits, found := take(`,"lock_delay":`, beforeBehavior); found {
		n, err := strconv.ParseUint(digits, 10, 63)
		s.LockDelay, beforeBehavior, ok = time.Duration(n), "", ok && err == nil && digits[0] != '0'
	}
	behavior, _ := take(beforeBehavior, `"`)
	s.Behavior = Behavior(behavior)
	s.TTL, _ = take(`,"ttl":"`, `"`)
	if check, found := take(`,"node_checks":["`, `"]`); found {
		s.NodeChecks, ok = []string{check}, ok && !strings.Contains(check, `"`)
	}
	s.Root, _ = take(`,"root":"`, `"`)
	return s, ok && text == "}"
}
