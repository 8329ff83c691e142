package fsm

import "github.com/holdfast-db/holdfast/command"

// Try returns the result that c would have now, and changes nothing. Any goroutine may call it. No entry is applied meanwhile.
func (f *FSM) Try(c command.Command) (command.Result, error) {
	b := f.state.Begin()
	defer b.Discard()
	hasCondition := c.Kind() == command.KindDelete || c.Kind() == command.KindDeploy
	if hasCondition || command.TraitsOf(c).Growth == command.GrowsData {
		return applyAndStep(b, c, &collector{awaited: func(command.ID) bool { return false }})
	}
	// Only a mirror can refuse this command, and deleting a prefix may take seconds.
	m, err := blockingMirror(b, c)
	if m != nil {
		return command.Result{Err: m.Refusal()}, err
	}
	return command.Result{OK: true}, err
}
