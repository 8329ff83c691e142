package store

import "github.com/holdfast-db/holdfast/store/datadir"

// These names have moved to package datadir.
type (
	Dir      = datadir.Dir
	DirError = datadir.Error
	Identity = datadir.Identity
)

// These names have moved to package datadir.
const (
	AsidePrefix      = datadir.AsidePrefix
	CertificatesName = datadir.CertificatesName
)

// These names have moved to package datadir.
var (
	OpenDir       = datadir.Open
	NewIdentity   = datadir.NewIdentity
	Inspect       = datadir.Inspect
	EmptyOutdated = datadir.EmptyOutdated
	EmptyRest     = datadir.EmptyRest
)
