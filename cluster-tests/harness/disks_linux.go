package harness

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
)

// Disks implements fault.Disks for a cluster by putting each node's data on its own faultfs volume.
type Disks struct {
	c *Cluster
	// volumes is the test that owns the volumes. It must outlive the cluster.
	volumes testing.TB
	ByName  map[string]*faultfs.FS
}

// OnDisks returns an option that puts every node of a cluster on its own disk.
func OnDisks(volumes testing.TB, specs []Spec) (*Disks, Option) {
	d := &Disks{volumes: volumes, ByName: map[string]*faultfs.FS{}}
	return d, func(c *Cluster) {
		d.c, c.Disks = c, map[string]string{}
		for _, s := range specs {
			d.ByName[s.Name] = faultfs.Mount(volumes)
			c.Disks[s.Name] = d.ByName[s.Name].Path()
		}
	}
}

// FailDisk implements fault.Disks.
func (d *Disks) FailDisk(_ context.Context, name string, ill fault.DiskFailure) error {
	return ill.Inject(d.ByName[name])
}

// MayHang implements fault.Disks.
func (d *Disks) MayHang() bool { return true }

// HealDisks implements fault.Disks.
func (d *Disks) HealDisks(_ context.Context, names ...string) (err error) {
	for name, disk := range d.ByName {
		if len(names) == 0 || slices.Contains(names, name) {
			err = errors.Join(err, fault.HealDisk(disk))
		}
	}
	return err
}

// OwnDisks implements fault.Power.
func (d *Disks) OwnDisks() bool { return true }

// LosePower implements fault.Power.
func (d *Disks) LosePower(_ context.Context, seed uint64, names ...string) error {
	for _, name := range names {
		d.ByName[name].Release() // a process that is blocked in the kernel cannot be killed
	}
	var nodes []*Node
	for _, name := range names {
		if n := d.c.Node(name); n.Running() {
			nodes = append(nodes, n)
		}
	}
	d.c.Kill(nodes...)
	for i, name := range names {
		if seed != 0 {
			seed += uint64(i) // so that each disk loses different data
		}
		old := d.ByName[name]
		d.ByName[name] = old.Crash(-1, seed)
		old.Close()
		n := d.c.Node(name)
		n.Data = filepath.Join(d.ByName[name].Path(), "data")
		n.Args[slices.Index(n.Args, "--data-dir")+1] = n.Data
	}
	return nil
}

// DataDir implements fault.Disks.
func (d *Disks) DataDir(name string) string { return d.c.Node(name).Data }

// WithDisks puts the data of each named node on its own faultfs disk, which can be made to fail,
// hang or slow down. A test must release hanging disks before its processes are killed, because a
// process that is blocked in the kernel cannot be killed.
func WithDisks(t testing.TB, names ...string) (map[string]*faultfs.FS, Option) {
	t.Helper()
	disks := map[string]*faultfs.FS{}
	for _, name := range names {
		disks[name] = faultfs.Mount(t)
	}
	return disks, func(c *Cluster) {
		c.Disks = map[string]string{}
		for name, disk := range disks {
			c.Disks[name] = disk.Path()
		}
	}
}

// FailDisk injects f into all further operations on the disk.
func FailDisk(disk *faultfs.FS, f faultfs.Fault) {
	f.At, f.Forever = disk.Ops()+1, true
	disk.Fail(f)
}
