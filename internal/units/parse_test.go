package units

import (
	"testing"
	"time"
)

func TestTimesAsPeopleWriteThem(t *testing.T) {
	berlin, _ := time.LoadLocation("Europe/Berlin")
	now := time.Date(2026, 3, 2, 12, 0, 0, 0, berlin)
	for text, want := range map[string]string{
		"11:05": "03-02 10:05:00", "14:05": "03-01 13:05:00", " 2:05 PM ": "03-01 13:05:00", "9am": "03-02 08:00:00",
		"2026-03-01 14:05": "03-01 13:05:00", "2026/3/1": "02-28 23:00:00", "2026-03-01T14:05:07.5Z": "03-01 14:05:07.5",
		"2026-03-01 14:05:00 +0200 EET": "03-01 12:05:00", "Yesterday at 9:30 utc": "03-01 09:30:00", "10:00 CET": "03-02 09:00:00",
		"2026-03-01 9:00 America/New_York": "03-01 14:00:00", "1 h 30 min ago": "03-02 09:30:00", "an hour ago": "03-02 10:00:00",
		"": "", "1405": "", "25:00": "", "01/03/2026": "", "2026-02-30": "", "10:00 CST": "", "3M ago": "", "5 ago": "",
		"2025-10-26 02:30": "", "2025-03-30 02:30": "",
	} {
		at, err := ParseTime(text, now)
		if got := at.UTC().Format("01-02 15:04:05.9"); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%q is %s, %v; want %q", text, got, err, want)
		}
	}
}
