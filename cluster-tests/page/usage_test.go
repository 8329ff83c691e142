package page

import "testing"

func TestQuotas_HourlyLimit(t *testing.T) {
	skipUnlessAll(t)
	const hourly = "Maximum writes per hour"
	p := startCluster(t).editor().opens("admin/quotas").clicks("New quota…").types("Prefix", "a/").types(hourly, "2 MiB").inspectsAll("hourly-quota").saves("Create")
	p.clicks("Edit a/").types("Maximum number of keys", "9").saves("Save").sees("0 of 9", "up to 2.0 MiB").inspectsAll("hourly-quotas")
	p.clicks("Edit a/").types(hourly, " ").saves("Save").misses("2.0 MiB")
}

func TestSessionList_ShowsOwners(t *testing.T) {
	skipUnlessAll(t)
	const sessions = `[{"ID":"a","Node":"n1","LockDelay":0,"Owner":"team-a/ system:serviceaccount:team-a:<img> (0123456789ab)"},{"ID":"b","Node":"n1","LockDelay":0}]`
	startCluster(t).readerWith("/v1/session/list", sessions).opens("locks/").sees("<img> (0123456789ab) n1", "b – n1").finds(noMarkup).inspectsAll("owners")
}

func TestUsageView_MarksScarceResourcesAndMissingMembers(t *testing.T) {
	skipUnlessAll(t)
	const (
		id     = `"AccessorID":"00000000-0000-0000-0000-0123456789ab"`
		login  = id + `,"Root":"team-a/","Description":"token created via login as \"<img>\": {}"`
		report = `{"Missing":["e1","w1"],"Clients":[{` + login + `,"Requests":1200.26,"Cost":3000,"Delayed":2,"Rejected":0}],"Resources":[
			{"Name":"watches","Node":"n1","Used":799,"Capacity":1000,"Owners":[{` + id + `,"Used":700},{"Used":99}]},
			{"Name":"logins","Unit":"bytes","Used":0,"Capacity":10240,"Owners":null},
			{"Name":"sessions","Unit":"bytes","Used":8192,"Capacity":10240,"Owners":[{` + login + `,"Used":8192}]}]}`
	)
	c := startCluster(t, "--acl")
	p := c.readerWith("/v1/usage", report).opens("admin/usage").sees("No report from e1, w1")
	p.sees("team-a/ <img> (0123456789ab) 1,200.3 3,000.0 2.0 0.0", "8.0 KiB of 10.0 KiB 80 %", "79 % token (0123456789ab) 700 no token 99")
	p.finds(`document.querySelectorAll(".usage .badge.warn").length === 1`).finds(noMarkup).inspectsAll("scarce")
	c.as("developer", writeAll).reader().opens("admin/usage").sees(`It needs operator = "read"`)
}

func TestUsageView_NamesTheOwnerOfASession(t *testing.T) {
	skipUnlessAll(t)
	c := startCluster(t, "--acl")
	team := c.as("checkout", `session_prefix "" { policy = "write" }`)
	team.session("worker")
	var token struct{ AccessorID, Description string }
	team.decode(&token, "GET", "acl/token/self", "")
	owner := token.Description + " (" + token.AccessorID[24:] + ")"
	c.reader().opens("admin/usage").sees("sessions whole cluster", owner).inspectsAll("usage").opens("locks/").sees("worker", owner)
}
