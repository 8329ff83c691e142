package security

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
)

const readmissionsPath = "/v1/operator/readmissions"

func listReadmissions(v command.View) (command.Readmissions, error) {
	return command.ReadReadmissions(v, time.Now())
}

func putReadmission(l Lockouts, x *http.Exchange) (any, error) {
	var r command.ReadmissionRequest
	if err := decodeAdmission(x, &r); err != nil {
		return nil, err
	}
	if err := checkSiteAndNode(r.Site, r.Node); err != nil {
		return nil, err
	}
	if _, ok := r.Lifetime(); !ok {
		return nil, http.BadRequest(fmt.Sprintf("Invalid TTL: %.80q is not a duration from 1m to 720h", r.TTL))
	}
	result, err := l.Readmit(x.Context(), r)
	x.NoteChange("readmission", nil, result)
	return result, err
}

func deleteReadmission(l Lockouts, x *http.Exchange) (any, error) {
	name := strings.TrimPrefix(x.Request.URL.Path, readmissionsPath+"/")
	x.NoteChange("readmission", name, nil)
	return true, l.CancelReadmission(x.Context(), name)
}
