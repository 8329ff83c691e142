package edge_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestRollback_RepeatedLockoutSparesTheReplacement(t *testing.T) {
	long.Skip(t)
	for _, repeat := range []string{"node", "site", "automatic"} {
		t.Run(repeat, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHomeForRecovery("shop")
				if repeat == "automatic" {
					w.startLearner("shop")
				}
				till := w.startEdge("lab", n1)
				stolen, stolenDir := n1.reports()[till.name].ID, till.cfg.DataDir
				stop(till)
				request := command.LockoutRequest{Node: till.name}
				if repeat == "site" {
					request = command.LockoutRequest{Site: "lab"}
				}
				w.rollBack(n1, func() {
					_, _, err := n1.kv().LockOut(w.ctx, request)
					w.must(err)
					time.Sleep(time.Minute)
					till.cfg.DataDir, till.cfg.TLS.JoinToken = w.TempDir(), w.joinToken(command.RoleEdge, "lab")
					w.start(till)
				})
				w.heal()
				time.Sleep(2 * time.Minute)
				if _, _, err := n1.kv().LockOut(w.ctx, request); err == nil || !strings.Contains(err.Error(), stolen) {
					w.Fatalf("the repeated lockout: got %v, want an error that names %s", err, stolen)
				}
				if repeat != "automatic" {
					_, _, err := n1.kv().LockOut(w.ctx, command.LockoutRequest{Site: "lab", Node: stolen, Force: true})
					w.must(err)
				}
				lost, _, err := n1.kv().LostSecurity(w.ctx)
				if err != nil || slices.Contains(lost.Records, command.LostRecord{Description: "lockout lab/" + till.name}) {
					w.Errorf("got %+v, %v", lost, err)
				}
				stop(till)
				w.start(till)
				n1.put("key", "value")
				w.awaitValue(settleTime, "key", "value", till)
				stop(till)
				till.cfg.DataDir = stolenDir
				launch(till)
				w.within(settleTime, "the stolen host is rejected", till.hasExited)
			})
		})
	}
}

func TestRollback_RepeatedLockoutSparesAnAbsentReplacement(t *testing.T) {
	long.Skip(t)
	for repeat, trusted := range map[string]string{"automatic": "shop", "manual": ""} {
		t.Run(repeat, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHomeForRecovery(trusted)
				n1.put("key", "old")
				w.startLearner("shop")
				till := w.startEdge("lab", n1)
				stolen, stolenDir := n1.reports()[till.name].ID, till.cfg.DataDir
				stop(till)
				request := command.LockoutRequest{Node: till.name}
				w.rollBack(n1, func() {
					_, _, err := n1.kv().LockOut(w.ctx, request)
					w.must(err)
					time.Sleep(time.Minute)
					till.cfg.DataDir, till.cfg.TLS.JoinToken = w.TempDir(), w.joinToken(command.RoleEdge, "lab")
					w.start(till)
					w.awaitValue(settleTime, "key", "old", till)
					stop(till)
				})
				w.heal()
				time.Sleep(2 * time.Minute)
				if _, _, err := n1.kv().LockOut(w.ctx, request); err == nil || !strings.Contains(err.Error(), stolen) {
					w.Errorf("the repeated lockout: got %v, want an error that names %s", err, stolen)
				}
				n1.put("key", "new")
				if repeat == "manual" {
					_, _, err := n1.kv().LockOut(w.ctx, command.LockoutRequest{Site: "lab", Node: stolen, Force: true})
					w.must(err)
				}
				launch(till)
				time.Sleep(2 * time.Minute)
				if till.hasExited() {
					w.Fatalf("the replacement has stopped: %v", till.err)
				}
				till.expect("key", "new")
				stop(till)
				till.cfg.DataDir = stolenDir
				launch(till)
				w.within(settleTime, "the stolen edge stops", till.hasExited)
			})
		})
	}
}

func TestRollback_LockoutBeforeAnyReportDoesNotEraseTheReplacement(t *testing.T) {
	long.Skip(t)
	for _, repeat := range []string{"node", "site", "forced"} {
		t.Run(repeat, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHomeForRecovery("")
				n1.put("key", "old")
				till := w.startEdge("shop", n1)
				stolenDir := till.cfg.DataDir
				stop(till)
				request := command.LockoutRequest{Node: till.name, Force: repeat == "forced"}
				if repeat == "site" {
					request = command.LockoutRequest{Site: "shop"}
				}
				lockOut := func() {
					_, _, err := n1.kv().LockOut(w.ctx, request)
					w.must(err)
					time.Sleep(time.Minute)
				}
				w.rollBack(n1, func() {
					lockOut()
					till.cfg.DataDir, till.cfg.TLS.JoinToken = w.TempDir(), w.joinToken(command.RoleEdge, "shop")
					w.start(till)
				})
				lockOut()
				n1.put("key", "new")
				w.heal()
				time.Sleep(3 * time.Minute)
				if till.hasExited() != request.Force {
					w.Fatalf("the replacement has stopped: %v, %v", till.hasExited(), till.err)
				} else if request.Force {
					return
				}
				till.expect("key", "old")
				stop(till)
				till.cfg.TLS.JoinToken = w.joinToken(command.RoleEdge, "shop")
				launch(till)
				time.Sleep(3 * time.Minute)
				till.expect("key", "new")
				stop(till)
				till.cfg.DataDir = stolenDir
				launch(till)
				w.within(settleTime, "the stolen edge stops", till.hasExited)
			})
		})
	}
}
