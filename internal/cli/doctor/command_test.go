package doctor

import "testing"

func TestCheckMemberAddress_KeepsTokenOffPlainLinks(t *testing.T) {
	for _, c := range []struct {
		given, member  string
		token, allowed bool
	}{
		{"127.0.0.1:8500", "192.0.2.2:8500", true, false},
		{"unix:///run/holdfast.sock", "192.0.2.2:8500", true, false},
		{"https://192.0.2.1:8501", "192.0.2.2:8500", true, false},
		{"127.0.0.1:8500", "https://192.0.2.2:8501", true, true},
		{"localhost:8500", "127.0.0.1:8510", true, true},
		{"192.0.2.1:8500", "192.0.2.2:8500", true, true},
		{"127.0.0.1:8500", "192.0.2.2:8500", false, true},
	} {
		if err := checkMemberAddress(c.member, []string{c.given}, c.token); (err == nil) != c.allowed {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
