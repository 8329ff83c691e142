package units

import (
	"strings"
	"testing"
	"time"
)

func TestParseTime_UsesTheZoneInTZ(t *testing.T) {
	t.Setenv("TZDIR", t.TempDir())
	const berlin = "CET-1CEST,M3.5.0,M10.5.0/3"
	for _, test := range []struct{ tz, text, want string }{
		{berlin, "2025-03-01 14:05", "2025-03-01T13:05:00Z"},
		{berlin, "2025-07-01 14:05", "2025-07-01T12:05:00Z"},
		{berlin, "2025-10-26 02:30 CEST", "2025-10-26T00:30:00Z"},
		{berlin, "2025-10-26 02:30", "occurred twice"},
		{berlin, "2025-03-30 02:30", "did not occur"},
		{"<+0530>-5:30", "2025-03-01 14:05", "2025-03-01T08:35:00Z"},
		{"UTC+3", "2025-03-01 14:05", "2025-03-01T17:05:00Z"}, // POSIX offsets are positive west of UTC
		{"AEST-10AEDT,M10.1.0,M4.1.0/3", "2025-01-01 14:05", "2025-01-01T03:05:00Z"},
		{":Asia/Tokyo", "2025-03-01 14:05", "2025-03-01T05:05:00Z"},
		{"", "2025-03-01 14:05", "2025-03-01T14:05:00Z"},
		{"Australia/Lord_Howe", "2025-04-06 01:45", "occurred twice"}, // clocks go back by 30 minutes
		{"Antarctica/Troll", "2025-10-26 01:30", "occurred twice"},    // and by 2 hours
		{"Pacific/Apia", "2011-12-30 12:00", "did not occur"},         // a whole day was skipped
		{"Europe/Berln", "2025-03-01 14:05", "is not a time zone"},
		{"Europe/Berlin1", "14:05", "is not a time zone"},
		{"CET-1CEST,M13.5.0,M10.5.0", "14:05", "is not a time zone"},
		{"/no/such/file", "14:05", "is not a time zone"},
		{"Local", "14:05", "is not a time zone"},
		{"Europe/Berln", "2025-03-01 14:05 +01:00", "2025-03-01T13:05:00Z"},
		{"Europe/Berln", "1h ago", "2025-12-01T11:00:00Z"},
	} {
		t.Setenv("TZ", test.tz)
		at, err := ParseTime(test.text, time.Date(2025, 12, 1, 12, 0, 0, 0, time.UTC).Local())
		got := at.UTC().Format(time.RFC3339)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("TZ=%s, %q: got %s, want %s", test.tz, test.text, got, test.want)
		}
	}
}
