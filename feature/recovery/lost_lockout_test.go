package recovery_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestDiskRevert_RepeatedLockoutSparesTheReplacement(t *testing.T) {
	long.Skip(t)
	for _, repeat := range []string{"node", "site", "automatic"} {
		t.Run(repeat, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHomeForRecovery("shop")
				if repeat == "automatic" {
					w.StartLearner("shop")
				}
				till := w.StartEdge("lab", n1)
				stolen, stolenDir := n1.Reports()[till.Name].ID, till.Config.DataDir
				agenttest.Stop(till)
				request := command.LockoutRequest{Node: till.Name}
				if repeat == "site" {
					request = command.LockoutRequest{Site: "lab"}
				}
				revertDisks(w, n1, func() {
					_, _, err := n1.KV().LockOut(w.Ctx, request)
					w.Must(err)
					time.Sleep(time.Minute)
					till.Config.DataDir, till.Config.TLS.JoinToken = w.TempDir(), w.JoinToken(command.RoleEdge, "lab")
					w.Start(till)
				})
				w.Heal()
				time.Sleep(2 * time.Minute)
				if _, _, err := n1.KV().LockOut(w.Ctx, request); err == nil || !strings.Contains(err.Error(), stolen) {
					w.Fatalf("the repeated lockout: got %v, want an error that names %s", err, stolen)
				}
				if repeat != "automatic" {
					_, _, err := n1.KV().LockOut(w.Ctx, command.LockoutRequest{Site: "lab", Node: stolen, Force: true})
					w.Must(err)
				}
				lost, _, err := n1.KV().LostSecurity(w.Ctx)
				if err != nil || slices.Contains(lost.Records, command.LostRecord{Description: "lockout lab/" + till.Name}) {
					w.Errorf("got %+v, %v", lost, err)
				}
				agenttest.Stop(till)
				w.Start(till)
				n1.Put("key", "value")
				w.AwaitValue(agenttest.SettleTime, "key", "value", till)
				agenttest.Stop(till)
				till.Config.DataDir = stolenDir
				agenttest.Launch(till)
				w.Within(agenttest.SettleTime, "the stolen host is rejected", till.HasExited)
			})
		})
	}
}

func TestDiskRevert_RepeatedLockoutSparesAnAbsentReplacement(t *testing.T) {
	long.Skip(t)
	for repeat, trusted := range map[string]string{"automatic": "shop", "manual": ""} {
		t.Run(repeat, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHomeForRecovery(trusted)
				n1.Put("key", "old")
				w.StartLearner("shop")
				till := w.StartEdge("lab", n1)
				stolen, stolenDir := n1.Reports()[till.Name].ID, till.Config.DataDir
				agenttest.Stop(till)
				request := command.LockoutRequest{Node: till.Name}
				revertDisks(w, n1, func() {
					_, _, err := n1.KV().LockOut(w.Ctx, request)
					w.Must(err)
					time.Sleep(time.Minute)
					till.Config.DataDir, till.Config.TLS.JoinToken = w.TempDir(), w.JoinToken(command.RoleEdge, "lab")
					w.Start(till)
					w.AwaitValue(agenttest.SettleTime, "key", "old", till)
					agenttest.Stop(till)
				})
				w.Heal()
				time.Sleep(2 * time.Minute)
				if _, _, err := n1.KV().LockOut(w.Ctx, request); err == nil || !strings.Contains(err.Error(), stolen) {
					w.Errorf("the repeated lockout: got %v, want an error that names %s", err, stolen)
				}
				n1.Put("key", "new")
				if repeat == "manual" {
					_, _, err := n1.KV().LockOut(w.Ctx, command.LockoutRequest{Site: "lab", Node: stolen, Force: true})
					w.Must(err)
				}
				agenttest.Launch(till)
				time.Sleep(2 * time.Minute)
				if till.HasExited() {
					w.Fatalf("the replacement has stopped: %v", till.Err)
				}
				till.Expect("key", "new")
				agenttest.Stop(till)
				till.Config.DataDir = stolenDir
				agenttest.Launch(till)
				w.Within(agenttest.SettleTime, "the stolen edge stops", till.HasExited)
			})
		})
	}
}

func TestDiskRevert_LockoutBeforeAnyReportDoesNotEraseTheReplacement(t *testing.T) {
	long.Skip(t)
	for _, repeat := range []string{"node", "site", "forced"} {
		t.Run(repeat, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHomeForRecovery("")
				n1.Put("key", "old")
				till := w.StartEdge("shop", n1)
				stolenDir := till.Config.DataDir
				agenttest.Stop(till)
				request := command.LockoutRequest{Node: till.Name, Force: repeat == "forced"}
				if repeat == "site" {
					request = command.LockoutRequest{Site: "shop"}
				}
				lockOut := func() {
					_, _, err := n1.KV().LockOut(w.Ctx, request)
					w.Must(err)
					time.Sleep(time.Minute)
				}
				revertDisks(w, n1, func() {
					lockOut()
					till.Config.DataDir, till.Config.TLS.JoinToken = w.TempDir(), w.JoinToken(command.RoleEdge, "shop")
					w.Start(till)
				})
				lockOut()
				n1.Put("key", "new")
				w.Heal()
				time.Sleep(3 * time.Minute)
				if till.HasExited() != request.Force {
					w.Fatalf("the replacement has stopped: %v, %v", till.HasExited(), till.Err)
				} else if request.Force {
					return
				}
				till.Expect("key", "old")
				agenttest.Stop(till)
				till.Config.TLS.JoinToken = w.JoinToken(command.RoleEdge, "shop")
				agenttest.Launch(till)
				time.Sleep(3 * time.Minute)
				till.Expect("key", "new")
				agenttest.Stop(till)
				till.Config.DataDir = stolenDir
				agenttest.Launch(till)
				w.Within(agenttest.SettleTime, "the stolen edge stops", till.HasExited)
			})
		})
	}
}
