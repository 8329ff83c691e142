package cli

import (
	"net/http"
	"strings"
	"testing"
)

func TestSites_ShowsTheProtocolVersion(t *testing.T) {
	serveFixed(t, http.StatusOK, nil, `[{"Name":"home","Leader":true,"Servers":[{"Name":"n1","Version":"1.0.0","Level":3}]}]`)
	if r := cli(t, "", "sites"); !strings.Contains(r.out, "VERSION  PROTOCOL\n") || !strings.HasSuffix(r.out, "1.0.0    3\n") {
		t.Errorf("%+v", r)
	}
}
