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
