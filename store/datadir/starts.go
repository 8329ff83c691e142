package datadir

// CountStart durably increments the Identity.Starts of an edge, which Open does not. The count shows that
// the edge has run before, and may have data. An edge can run without it.
func (d *Dir) CountStart() error {
	return d.change("the number of starts", func(id *Identity) { id.Starts++ })
}
