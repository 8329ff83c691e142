package fault

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// RotateCA is the name of the fault that rotates the CA.
const RotateCA = "rotate-ca"

// Secrets is implemented by targets whose voters have secret files, and whose other nodes have join tokens.
type Secrets interface {
	HasSecretFiles() bool
	// NewSecret generates the next cluster secret, and returns it with the current one.
	NewSecret() (old, next string)
	SetSecrets(name string, secrets ...string) error
	// DoctorReports reports whether a voter lists the condition with the given code.
	DoctorReports(ctx context.Context, code string) bool
	// Admits reports whether a node completes a handshake with a host that has only the given secret.
	Admits(ctx context.Context, name, secret string) bool
}

var secrets = &Ability{
	Name: "secret files",
	Has:  func(t Target) bool { s, ok := t.(Secrets); return ok && s.HasSecretFiles() },
}

var rotationFaults = []Fault{{
	Name: RotateCA, What: "the CA is rotated by the manual, while nodes are cut off and killed", Group: "rotation",
	Needs: []*Ability{secrets}, MinDuration: 10 * time.Second, MaxDuration: 15 * time.Second, Act: rotateCA,
}}

// rotationTime is how long a step of a rotation may take once nothing is disturbed. A node that has failed to renew waits up to a minute.
const rotationTime = 100 * time.Second

// rotateCA fails if a step does not reach all nodes, or if doctor reports the end while a node admits the old secret.
func rotateCA(ctx context.Context, s *Scene) error {
	t := s.Target.(Secrets)
	old, next := t.NewSecret()
	if err := s.changeSecrets(ctx, func() error { return nil }, next, old); err != nil {
		return err
	}
	if !awaitRotation(ctx, func() bool { return t.DoctorReports(ctx, "rotation_ready") }) {
		return errors.New("the rotation does not become ready")
	}
	names := namesOf(s.Target.Members())
	admitsOld := func(name string) bool { return t.Admits(ctx, name, old) }
	if !slices.ContainsFunc(names, admitsOld) {
		return errors.New("no node admits the old secret before it is removed")
	}

	finished := false
	check := func() error {
		finished = t.DoctorReports(ctx, "rotation_finished")
		if !finished {
			return nil
		}
		if i := slices.IndexFunc(names, admitsOld); i >= 0 {
			return fmt.Errorf("the rotation is finished, but %s admits the old secret", names[i])
		}
		return nil
	}
	err := s.changeSecrets(ctx, check, next)
	awaitRotation(ctx, func() bool {
		if err == nil {
			err = check()
		}
		return err != nil || finished
	})
	if err == nil && !finished {
		return errors.New("the rotation does not finish")
	}
	return err
}

func awaitRotation(ctx context.Context, done func() bool) bool {
	for until := time.Now().Add(rotationTime); !done(); {
		if time.Now().After(until) || !sleep(ctx, 500*time.Millisecond) {
			return false
		}
	}
	return true
}

// changeSecrets writes the voters' files one by one. Around each write, a node is cut off or down, and check is called.
func (s *Scene) changeSecrets(ctx context.Context, check func() error, lines ...string) error {
	members := s.Target.Members()
	holders := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return !m.Voter && !m.Spare })
	for _, holder := range shuffled(namesOf(holders), s.Rand) {
		heal, err := s.disturb(ctx, members[s.Rand.IntN(len(members))])
		if err != nil {
			return err
		}
		sleep(ctx, s.between(0, time.Second))
		if err := s.Target.(Secrets).SetSecrets(holder, lines...); err != nil {
			return err
		}
		sleep(ctx, s.between(0, 8*time.Second))
		if err := errors.Join(check(), heal(ctx)); err != nil {
			return err
		}
		sleep(ctx, s.between(0, 2*time.Second))
	}
	return nil
}

// disturb kills a node, cuts it off, or cuts its site off. heal undoes that.
func (s *Scene) disturb(ctx context.Context, m Member) (heal func(context.Context) error, err error) {
	inside := func(o Member) bool { return o.Name == m.Name }
	switch s.Rand.IntN(3) {
	case 0:
		return func(ctx context.Context) error { return s.Target.Start(ctx, m.Name) }, s.Kill(ctx, m.Name)
	case 1:
		inside = func(o Member) bool { return o.Site == m.Site }
	}
	return s.Cut(ctx, directions(s.Target.Members(), func(from, to Member) bool { return inside(from) != inside(to) }))
}
