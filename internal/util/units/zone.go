package units

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// systemZoneFile describes the host's time zone when TZ is not set.
const systemZoneFile = "/etc/localtime"

// LocalZone returns the user's time zone, as date(1) would find it. It differs from time.Local in two ways: it understands
// POSIX rules such as CET-1CEST,M3.5.0,M10.5.0/3, and it returns an error for an invalid TZ instead of assuming UTC.
func LocalZone() (*time.Location, error) {
	tz, set := os.LookupEnv("TZ")
	if !set {
		if _, err := zoneFromFile(systemZoneFile); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("the time zone in %s cannot be read: %w", systemZoneFile, err)
		}
		return time.Local, nil
	}
	name := strings.TrimPrefix(tz, ":")
	if name == "" {
		return time.UTC, nil
	}
	path := name
	if !filepath.IsAbs(name) {
		path = filepath.Join(cmp.Or(os.Getenv("TZDIR"), "/usr/share/zoneinfo"), name)
	}
	if zone, err := zoneFromFile(path); err == nil {
		return zone, nil
	}
	if zone, err := time.LoadLocation(strings.TrimPrefix(name, "posix/")); err == nil && zone != time.Local {
		return zone, nil
	}
	if zone := zoneFromPOSIXRule(name); zone != nil {
		return zone, nil
	}
	return nil, fmt.Errorf("TZ=%q is not a time zone such as Europe/Berlin or CET-1CEST,M3.5.0,M10.5.0/3", tz)
}

func zoneFromFile(path string) (*time.Location, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return time.LoadLocationFromTZData(path, data)
}

const (
	posixName   = `(?:[A-Za-z]{3,}|<[A-Za-z0-9+-]{3,}>)`
	posixOffset = `[-+]?(?:[01]?\d|2[0-4])(?::[0-5]?\d){0,2}`
)

// posixRule matches a POSIX TZ rule with valid zone names and offsets. This check is needed because
// package time accepts names and offsets that the C library rejects.
var posixRule = regexp.MustCompile(`^` + posixName + posixOffset + `(?:` + posixName + `(?:` + posixOffset + `)?(?:,\S+)?)?$`)

// zoneFromPOSIXRule returns the zone that a POSIX TZ rule describes, or nil if the rule is invalid. Package time evaluates
// such rules only in the footer of a TZif file (RFC 8536), so this builds a file that has no transitions.
func zoneFromPOSIXRule(rule string) *time.Location {
	if !posixRule.MatchString(rule) {
		return nil
	}
	const fallback = "?" // the name of the file's only zone, which applies if the footer is invalid
	block := append([]byte("TZif2"), make([]byte, 15)...)
	for _, count := range []uint32{0, 0, 0, 0, 1, uint32(len(fallback) + 1)} { // one zone and its name
		block = binary.BigEndian.AppendUint32(block, count)
	}
	block = append(append(block, make([]byte, 6)...), fallback+"\x00"...)
	zone, err := time.LoadLocationFromTZData(rule, fmt.Appendf(nil, "%s%s\n%s\n", block, block, rule))
	if err != nil {
		return nil
	}
	if name, _ := time.Now().In(zone).Zone(); name == fallback {
		return nil
	}
	return zone
}

// instantsOf returns the instants at which the clocks of a zone showed a given date and time. That
// clock reading is passed as wall, a time.Time in UTC. Around a change of the zone's offset there
// may be no such instant, or two.
func instantsOf(wall time.Time, zone *time.Location) (instants []time.Time) {
	for _, shift := range []time.Duration{-24 * time.Hour, 0, 24 * time.Hour} {
		_, offset := wall.Add(shift).In(zone).Zone()
		t := wall.Add(-time.Duration(offset) * time.Second).In(zone)
		if _, actual := t.Zone(); actual == offset && (len(instants) == 0 || !t.Equal(instants[len(instants)-1])) {
			instants = append(instants, t)
		}
	}
	return instants
}
