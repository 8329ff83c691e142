package request

import (
	"errors"

	"github.com/holdfast-db/holdfast/command"
)

// dryRun takes the write of a command.DryRun through the steps that can refuse a change of keys. It continues
// after a refusal, so that the result has them all.
func (a *admission) dryRun() (command.Result, error) {
	defer a.endContent(nil)
	defer a.endCommit()
	steps := []func() error{a.awaitSchemas, a.validateValues, a.reserveShares, a.findRoom, a.evaluate}
	if a.w.DryRun.OnlySchemas {
		steps = steps[:2]
	}
	a.result.OK = true
	var refusals []error
	for _, step := range steps {
		err := step()
		if r, refused := errors.AsType[*refusal](err); refused {
			refusals = append(refusals, r.reasons...)
		} else if err != nil {
			return command.Result{}, err
		}
	}
	return command.DryRunResult(a.result.OK, refusals), nil
}

// findRoom makes the checks of group commit.
func (a *admission) findRoom() error {
	err := a.AdmitWrite(a.w)
	if a.exemptIfFull(err) {
		err = a.AdmitWrite(a.w)
	}
	switch {
	case command.ClassNoSpace.Has(err):
		return Refuse(err)
	case err == errRestoring, err == errSchemasChanging: // The write would wait.
		return nil
	}
	return err
}

// evaluate takes the place of commit.
func (a *admission) evaluate() (err error) {
	if a.w.Grows { // Otherwise Try does not go through a whole prefix.
		if err := a.awaitTurn(); err != nil {
			return err
		}
	}
	if a.result, err = a.fsm.Try(a.w.Command); a.result.Err != nil {
		a.result.OK = true // No condition has failed.
		return Refuse(a.result.Err)
	}
	return err
}
