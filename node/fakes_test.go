package node

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
)

// testEnv returns the environment for a component that is tested without a node.
func testEnv(cfg Config) *env {
	cfg.Clock, cfg.Log = virtualClock{time.Now()}, hclog.NewNullLogger()
	return newEnv(cfg)
}

// roomyDisk is a healthy disk without a reserve, which admits every write.
type roomyDisk struct{}

func (roomyDisk) Disk() command.Disk                 { return command.Disk{State: command.DiskOK} }
func (roomyDisk) checkWrite(groupcommit.Write) error { return nil }
func (roomyDisk) quorumFree(d command.Disk) uint64   { return d.Free }
func (roomyDisk) usableFree() uint64                 { return 0 }
