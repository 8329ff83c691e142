package recovercmd

func (r *run) finish() error {
	if r.dryRun {
		return r.rehearse()
	}
	return errQuorum()
}
