package command

// DryRun asks the leader for the outcome of a change of keys. It takes the way of a write through the guard and the
// admission steps, and the state machine then evaluates it on a batch that is discarded. It never enters the log.
//
// The result is not OK if a condition fails. [Result.Refusals] lists the errors.
type DryRun struct {
	Command
	// OnlySchemas ends the dry run after the schemas. It then needs only the right to read the keys.
	OnlySchemas bool
}

// MaxRefusals is the number of errors that a dry run reports at most.
const MaxRefusals = 100

// Kind implements Command.
func (*DryRun) Kind() Kind { return KindDryRun }

func (c *DryRun) append(b []byte) []byte { return Append(appendBool(b, c.OnlySchemas), c.Command) }

func (c *DryRun) withRoot(root string) Command {
	return &DryRun{c.Command.withRoot(root), c.OnlySchemas}
}

func (c *DryRun) validate() error {
	switch c.Command.(type) {
	case *Deploy, *Txn, *PutMany, *Delete, *DeleteTree:
		return c.Command.validate()
	}
	return ErrInvalidCommand.With("a %T has no dry run", c.Command)
}

func decodeDryRun(body *reader) (c *DryRun, err error) {
	c = &DryRun{OnlySchemas: body.Byte() == 1}
	if len(body.Left) > 0 && Kind(body.Left[0]) == KindDryRun {
		return nil, ErrInvalidCommand.With("a dry run contains another")
	}
	c.Command, body.Left, err = Decode(body.Left)
	return c, err
}

// DryRunResult returns the result of a DryRun. Its Err is the first of the refusals.
func DryRunResult(ok bool, refusals []error) Result {
	res := Result{OK: ok, Txn: &TxnResult{}}
	for i, err := range refusals[:min(len(refusals), MaxRefusals)] {
		if i == 0 {
			res.Err = err
		} else {
			res.Txn.Errors = append(res.Txn.Errors, TxnError{What: string(EncodeError(err))})
		}
	}
	return res
}

// Refusals returns the errors in the result of a DryRun.
func (r Result) Refusals() (all []error) {
	if r.Err != nil {
		all = append(all, r.Err)
	}
	for i := 0; r.Txn != nil && i < len(r.Txn.Errors); i++ {
		all = append(all, DecodeError([]byte(r.Txn.Errors[i].What)))
	}
	return all
}
