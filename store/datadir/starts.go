package datadir

// CountStart durably increments the Identity.Starts of an edge, which Open does not, and returns the new
// value. The count lets the cluster tell a restart from a copy of the directory. An edge can run without it.
func (d *Dir) CountStart() (uint64, error) {
	if err := d.change("the number of starts", func(id *Identity) { id.Starts++ }); err != nil {
		return 0, err
	}
	return d.Identity().Starts, nil
}
