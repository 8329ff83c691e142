package units

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // for hosts without a time zone database
)

var (
	spanPart  = regexp.MustCompile(`^(\d+(?:\.\d+)?|an? )\s*([a-z]+)[\s,]*`)
	spanUnits = map[string]time.Duration{
		"ms": time.Millisecond, "s": time.Second, "sec": time.Second, "second": time.Second,
		"m": time.Minute, "min": time.Minute, "minute": time.Minute, "h": time.Hour, "hr": time.Hour, "hour": time.Hour,
		"d": 24 * time.Hour, "day": 24 * time.Hour, "w": 7 * 24 * time.Hour, "week": 7 * 24 * time.Hour,
		"y": 366 * 24 * time.Hour, "year": 366 * 24 * time.Hour,
	}
	// capitalM matches the unit "M". It is rejected because the user may mean months instead of
	// minutes.
	capitalM = regexp.MustCompile(`\d\s*M\b`)
)

// ParseSpan parses a positive duration in an informal notation, such as "90s", "1h 30m" or "30
// days".
func ParseSpan(text string) (time.Duration, error) {
	wrong := fmt.Errorf("%q is not a duration such as 90m, 12h or 30d", text)
	var sum float64
	for rest := strings.ToLower(strings.TrimSpace(text)); rest != ""; {
		m := spanPart.FindStringSubmatch(rest)
		if m == nil {
			return 0, wrong
		}
		n, err := strconv.ParseFloat(m[1], 64)
		if err != nil {
			n = 1 // "an hour"
		}
		unit := cmp.Or(spanUnits[m[2]], spanUnits[strings.TrimSuffix(m[2], "s")])
		if unit == 0 {
			return 0, wrong
		}
		sum, rest = sum+n*float64(unit), rest[len(m[0]):]
	}
	if sum < 1 || sum >= math.MaxInt64 || capitalM.MatchString(text) {
		return 0, wrong
	}
	return time.Duration(sum), nil
}

var timePattern = regexp.MustCompile(`(?i)^(today|yesterday|\d{4}[-/]\d\d?[-/]\d\d?)?[- T_,]*(?:at )?(\d\d?(?::\d\d(?::\d\d(?:[.,]\d+)?)?)? ?[ap]m\b|\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?)? ?(.*)$`)

// ParseTime reads a time as people write it: 2026-03-01 14:05, yesterday 2:05pm, 14:05 UTC, 10
// minutes ago, or RFC 3339. The parameter now is the current time. If the text has no zone,
// now.Location() is used, with LocalZone in place of time.Local. If the text has no date, it means
// the most recent occurrence of that time of day. A local time that occurred twice or never,
// because the clocks were changed, is rejected.
func ParseTime(text string, now time.Time) (time.Time, error) {
	wrong := fmt.Errorf("%q is not a time such as 14:05, '2026-03-01 14:05', 'yesterday 9:30 UTC' or '10m ago'", text)
	text = strings.Join(strings.Fields(text), " ")
	if strings.EqualFold(text, "now") {
		return now, nil
	}
	if strings.HasSuffix(strings.ToLower(text), " ago") {
		d, err := ParseSpan(text[:len(text)-len(" ago")])
		return now.Add(-d), err
	}

	m := timePattern.FindStringSubmatch(text)
	if m == nil || (m[1] == "" && m[2] == "") || strings.HasPrefix(text, "-") {
		return now, wrong
	}
	zone, err := parseZone(m[3], now)
	if err != nil {
		return now, err
	}
	clock, ok := parseAny(strings.ToLower(strings.ReplaceAll(cmp.Or(m[2], "0:00"), " ", "")), "15:04:05", "15:04", "3:04:05pm", "3:04pm", "3pm")
	if !ok {
		return now, wrong
	}

	on := func(day time.Time, zone *time.Location) time.Time {
		return time.Date(day.Year(), day.Month(), day.Day(), clock.Hour(), clock.Minute(), clock.Second(), clock.Nanosecond(), zone)
	}
	day := on(now.In(zone), time.UTC) // a calendar date, to which no clock change applies
	switch date := strings.ToLower(m[1]); {
	case date == "yesterday", date == "" && firstOccurrence(day, zone).After(now):
		day = day.AddDate(0, 0, -1)
	case date != "" && date != "today":
		if day, ok = parseAny(date, "2006-1-2", "2006/1/2"); !ok {
			return now, wrong
		}
	}

	switch found := instantsOf(on(day, time.UTC), zone); len(found) {
	case 0:
		return now, fmt.Errorf("%q did not occur, because the clocks were put forward: add a UTC offset, such as %s", text, on(day, zone).Format("-07:00"))
	case 1:
		return found[0], nil
	default:
		return now, fmt.Errorf("%q occurred twice, because the clocks were put back: add %s for the first time or %s for the second",
			text, found[0].Format("-07:00"), found[1].Format("-07:00"))
	}
}

// firstOccurrence returns the first instant at which the clocks of a zone showed the given date and
// time. If a clock change skipped that time, it returns an instant near the change.
func firstOccurrence(wall time.Time, zone *time.Location) time.Time {
	if found := instantsOf(wall, zone); len(found) > 0 {
		return found[0]
	}
	return time.Date(wall.Year(), wall.Month(), wall.Day(), wall.Hour(), wall.Minute(), wall.Second(), 0, zone)
}

func parseAny(text string, layouts ...string) (time.Time, bool) {
	for _, layout := range layouts {
		if t, err := time.Parse(layout, text); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}

// offsetPattern matches a UTC offset, optionally followed by a zone abbreviation. It accepts only
// offsets that real zones have, so that a range such as 14:05-14:10 is not mistaken for a time with
// an offset.
var offsetPattern = regexp.MustCompile(`^(?:UTC|GMT)?([-+](?:0?\d|1[0-2])|\+1[34])(?::?(00|30|45))?(?: [A-Z]{3,4}| [-+]\d+)?$`)

// parseZone parses a zone name or UTC offset. Apart from UTC and GMT, it accepts only the
// abbreviations of the local zone, because most abbreviations are ambiguous.
func parseZone(text string, now time.Time) (*time.Location, error) {
	upper := strings.ToUpper(text)
	if now.Location() == time.Local {
		local, err := LocalZone()
		if err == nil {
			now = now.In(local)
		} else if text == "" {
			return nil, fmt.Errorf("cannot interpret a time without a time zone, because %w", err)
		}
	}
	switch upper {
	case "":
		return now.Location(), nil
	case "Z", "UTC", "GMT":
		return time.UTC, nil
	}
	for months := range 12 {
		if name, offset := now.AddDate(0, -months, 0).Zone(); name == upper {
			return time.FixedZone(name, offset), nil
		}
	}
	if m := offsetPattern.FindStringSubmatch(upper); m != nil {
		offset, err := time.ParseDuration(m[1] + "h" + cmp.Or(m[2], "0") + "m")
		return time.FixedZone("", int(offset.Seconds())), err
	}
	if zone, err := time.LoadLocation(text); err == nil && strings.Contains(text, "/") {
		return zone, nil
	}
	return nil, fmt.Errorf("%q is not a time zone such as UTC, +01:00 or Europe/Berlin", text)
}

// ParseDuration accepts the notations of both time.ParseDuration and ParseSpan.
func ParseDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	return ParseSpan(text)
}
