// Package fault defines the faults that tests inject into a cluster, such as partitions, degraded
// links, crashes, disk failures and membership changes, and schedules them from a seed. README.md
// lists them all.
//
// Faults act on a Target. Clusters of real processes and simulated clusters both implement that
// interface, so the same faults and schedules run on both.
//
//	fault.go        Target, Fault, and the list of all faults
//	scene.go        the state of an active fault: its members and its undo steps
//	schedule.go     planning and running a sequence of faults
//	monitor.go      the interface to the progress checker
//	shapes.go       partition shapes, as pure functions
//	partitions.go   faults that apply those shapes
//	links.go        degraded links between sites
//	grey.go         partial link failures
//	clocks.go       wrong wall clocks and suspended hosts
//	processes.go    kills, pauses and restarts
//	phases.go       faults during a state transfer, compaction or leadership transfer
//	raft.go         sequences of elections, transfers and snapshots that are hard for Raft
//	crowds.go       overload by many large requests
//	members.go      membership changes, log store changes and restores
//	backups.go      disks rolled back to a backup
//	disks.go        failing disks and corrupted files
//	pages.go        corrupted pages in the state file
//	descriptors.go  file descriptor exhaustion
//	power.go        power loss, which drops unsynced data
//	edges.go        faults of edges, their relays and their subsets
//	blackout.go     a site that loses its link and its power together
//	rotation.go     a rotation of the CA, and its checks
//	composed.go     combinations of faults
//
// The package uses time only through package time and contexts, and randomness only through seeded
// sources, so all of it works in virtual time.
package fault

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Member describes one node of the target as it was configured. Its current role in the cluster may
// differ.
type Member struct {
	Name  string
	Site  string
	Voter bool // configured as a voter
	Spare bool // in the home site; is promoted to replace a dead voter
	Edge  bool // follows the cluster without being in Raft's configuration
}

// Pair is one direction of the link between two members.
type Pair struct{ From, To string }

// Target is a running cluster into which faults can be injected.
//
// Each method has taken effect when it returns. A method that takes several names acts on all of
// them as close to simultaneously as it can. The methods are idempotent: it is not an error to kill
// a stopped member, start a running one, or resume one that is not paused.
//
// A fault calls only one method at a time.
type Target interface {
	// Members returns all nodes, always in the same order.
	Members() []Member
	// Leader returns the voter that currently appears to be the leader. The result may be out of
	// date at once. ok is false if no leader was found.
	Leader(ctx context.Context) (name string, ok bool)
	// Running reports whether the member's process exists, even if it is paused.
	Running(name string) bool
	// Ready reports whether the member passes its readiness check.
	Ready(ctx context.Context, name string) bool
	// Block silently drops all traffic in the given directions, replacing the previous set of
	// blocked directions. It also applies to members that start later. Clients can still reach all
	// members.
	Block(ctx context.Context, pairs []Pair) error
	// Kill stops processes as kill -9 does. Data that they have handed to the operating system
	// survives.
	Kill(ctx context.Context, names ...string) error
	// Stop shuts a process down gracefully.
	Stop(ctx context.Context, name string) error
	// Start starts processes. It does not wait until they are ready.
	Start(ctx context.Context, names ...string) error
	// Pause freezes processes, and Resume unfreezes them.
	Pause(ctx context.Context, names ...string) error
	Resume(ctx context.Context, names ...string) error
}

// Ability describes an optional interface that some targets implement in addition to Target, and
// how to undo the faults injected through it.
type Ability struct {
	Name string
	Has  func(Target) bool
	// Heal undoes everything done through the ability. It is called on every target that has the
	// ability, even if nothing is broken. It is nil if the ability has no lasting effects.
	Heal func(context.Context, Target) error
}

// abilities lists the optional interfaces that the function Heal goes through.
var abilities = []*Ability{siteLinks, greyLinks, clocks, phases, memberships, logStores, snapshots, rebuilds, transfers, backups, disks, power, crowds, descriptors, edges, canaries, raftInternals}

// can returns the Ability of targets that implement the interface I.
func can[I any](name string, heal func(context.Context, I) error) *Ability {
	a := &Ability{Name: name, Has: func(t Target) bool { _, ok := t.(I); return ok }}
	if heal != nil {
		a.Heal = func(ctx context.Context, t Target) error { return heal(ctx, t.(I)) }
	}
	return a
}

// Fault describes one kind of failure and how to inject it.
type Fault struct {
	Name string // used in flags, reports and histories
	What string // one-line description for the table in README.md
	// Group is a name that selects this fault together with related ones.
	Group string
	Needs []*Ability
	// Wants reports whether the fault makes sense for a cluster with these members. Nil means that
	// it always does.
	Wants func([]Member) bool
	// MinDuration and MaxDuration bound how long the fault lasts.
	MinDuration, MaxDuration time.Duration
	// Interrupts is the operation that the fault triggers and then interrupts, or "" for none. The time
	// spent waiting for that operation does not count toward the fault's duration.
	Interrupts Phase
	// ReturnsAtOnce says that Act does not block, so that another fault can be started alongside
	// it.
	ReturnsAtOnce bool
	// Static says that the fault changes the network once and reports its Impact, so that a Monitor
	// can check progress while it lasts.
	Static bool
	// NeedsLog says that the cluster must retain its log for longer than a few round trips.
	// Otherwise a member under this fault could never catch up.
	NeedsLog bool
	// Rewinds says that the fault is an operator action that returns the cluster to an earlier
	// state. Writes acknowledged since that state are then legitimately lost.
	Rewinds bool
	// Act injects the fault. It makes its changes through the Scene, which undoes them when the
	// fault ends. Act may return at once, or keep acting for as long as Scene.Sleep returns true.
	Act func(ctx context.Context, s *Scene) error
}

// CheckTarget returns nil if the fault can be injected into the target, and otherwise an error that says
// why not.
func (f Fault) CheckTarget(t Target) error {
	for _, a := range f.Needs {
		if !a.Has(t) {
			return fmt.Errorf("this runtime has no %s", a.Name)
		}
	}
	if f.Wants != nil && !f.Wants(t.Members()) {
		return errors.New("this cluster has not the members for it")
	}
	return nil
}

// All returns all faults.
func All() []Fault {
	return slices.Concat(partitionFaults, linkFaults, greyFaults, clockFaults, processFaults, phaseFaults, raftFaults, memberFaults, crowdFaults, backupFaults, copyFaults, diskFaults, pageFaults, powerFaults, descriptorFaults, edgeFaults, blackoutFaults, rotationFaults, composedFaults)
}

// Groups returns the names of all groups of faults, in the order in which they appear in All.
func Groups() []string {
	var groups []string
	for _, f := range All() {
		if !slices.Contains(groups, f.Group) {
			groups = append(groups, f.Group)
		}
	}
	return groups
}

// Named returns the faults selected by a comma-separated list of fault and group names. The lists
// "" and "all" select every fault.
func Named(list string) ([]Fault, error) {
	if list == "" || list == "all" {
		return All(), nil
	}
	var named []Fault
	for part := range strings.SplitSeq(list, ",") {
		found := slices.DeleteFunc(All(), func(f Fault) bool { return f.Name != part && f.Group != part })
		if len(found) == 0 {
			return nil, fmt.Errorf("no fault and no group of faults is called %q", part)
		}
		named = append(named, found...)
	}
	return named, nil
}

// Heal undoes all faults, so that every member is running and nothing is blocked or paused. It does
// not wait for the cluster to recover.
func Heal(ctx context.Context, t Target) error {
	errs := []error{t.Block(ctx, nil)}
	for _, a := range abilities {
		if a.Heal != nil && a.Has(t) {
			errs = append(errs, a.Heal(ctx, t))
		}
	}
	names := namesOf(t.Members())
	return errors.Join(append(errs, t.Resume(ctx, names...), t.Start(ctx, names...))...)
}

func namesOf(members []Member) []string {
	names := make([]string, len(members))
	for i, m := range members {
		names[i] = m.Name
	}
	return names
}
