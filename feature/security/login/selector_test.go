package login

import "testing"

func TestSelector_KeepsTheSlashesOfValues(t *testing.T) {
	claims := &Claims{Values: map[string]string{"path": "/a/b~1c", "text": `x == "/a"`}, Lists: map[string][]string{"groups": {"/staff", "admins"}}}
	for selector, want := range map[string]bool{
		`"/staff" in list.groups`:                true,
		`"/staff" not in list.groups`:            false,
		`"/admins" in list.groups`:               false,
		`list.groups contains "/staff"`:          true,
		`list.groups not contains "/staff"`:      false,
		`value.path=="/a/b~1c"`:                  true,
		`value.path != "/a/b~1c"`:                false,
		`value.path matches "/a/b"`:              true,
		`value.path not matches "/b"`:            false,
		`"/value/path" == "/a/b~1c"`:             true,
		`"/staff" in "/list/groups"`:             true,
		`any list.groups as g { g == "/staff" }`: true,
		"value.text == `x == \"/a\"`":            true,
	} {
		if got, err := claims.matches(selector); got != want || err != nil || claims.checkSelector(selector) != nil {
			t.Errorf("%s: got %v, %v", selector, got, err)
		}
	}
}
