package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// Guarded marks the ports that must authenticate their callers. The node enforces ACLs and TLS on them whatever its
// cluster's settings are. It refuses to run in a cluster that does not, whose clients and nodes it would lock out.
type Guarded struct{ HTTP, HTTPS, Raft bool }

// clusterAuth is how a node's cluster authenticates. The zero value means that this is not known yet.
type clusterAuth struct {
	mode       command.ACLMode
	plainPeers bool // the cluster accepts nodes without TLS
}

// portsNeedingACLs describes the guarded client ports that require no client certificate.
func (c *Config) portsNeedingACLs() (ports []string) {
	if c.Guarded.HTTP {
		ports = append(ports, c.HTTP+" (--http)")
	}
	if c.Guarded.HTTPS && c.TLS.ClientCAFile == "" {
		ports = append(ports, c.HTTPS+" (--https)")
	}
	return ports
}

// needsClusterACLs reports whether only the cluster's ACL mode can justify a guarded client port.
func (c *Config) needsClusterACLs() bool {
	return len(c.portsNeedingACLs()) > 0 && (!c.ACL.Enabled || c.ACL.Allow)
}

// dependsOnCluster reports whether the result of checkGuarded can depend on its argument.
func (c *Config) dependsOnCluster() bool {
	return c.needsClusterACLs() || (c.Guarded.Raft && c.TLS.on())
}

// checkGuarded returns an error that names each guarded port that strangers could use in such a cluster.
func (c *Config) checkGuarded(cluster clusterAuth) error {
	var open, fixes []string
	if c.needsClusterACLs() && cluster.mode != "" && cluster.mode != command.ACLDeny {
		why, fix := "ACLs are off", "--acl"
		if c.ACL.Allow || cluster.mode == command.ACLAllow {
			why, fix = "ACLs allow by default", "--acl --acl-default deny"
		}
		open = append(open, "read and write all keys at the client port "+strings.Join(c.portsNeedingACLs(), " and ")+", because "+why)
		fixes = append(fixes, fix)
	}

	peerPort := "copy the data at the peer port " + c.Raft + " (--raft), because "
	switch {
	case !c.Guarded.Raft:
	case !c.TLS.on():
		open = append(open, peerPort+"TLS is off")
		fixes = append(fixes, "--tls auto --tls-secret-file FILE (holdfast operator tls-secret makes one for a new cluster)")
	case cluster.plainPeers:
		open = append(open, peerPort+"the cluster does not require TLS yet (keep --insecure until holdfast operator tls shows that it does)")
	}
	if len(open) == 0 {
		return nil
	}

	remedy := "set up a secure cluster with holdfast init"
	if len(fixes) > 0 {
		remedy += ", or add " + strings.Join(fixes, " and ")
	}
	return problem.New(remedy+"; to run without authentication, add --insecure (or HOLDFAST_INSECURE=true)",
		"any host on the network could %s", strings.Join(open, ", and "))
}

// flushLimit is how long a running member may take to write a change to its state file.
const flushLimit = 7 * time.Second

// CheckPorts returns the error with which Run would refuse to start because of Config.Guarded. The node may be running.
// known is false if the node can learn its cluster's ACL mode only after it has started.
func CheckPorts(ctx context.Context, cfg Config) (known bool, err error) {
	if selected, err := selectDataDir(cfg, Host{Log: io.Discard}); err == nil {
		cfg = selected
	}
	flushing, cancel := context.WithTimeout(ctx, flushLimit)
	defer cancel()
	marked := store.MarkedIndex(cfg.DataDir)
	cluster, behind := cfg.storedAuth(marked)
	for behind && cfg.needsClusterACLs() && retry.Sleep(flushing, guardedPeriod) {
		cluster, behind = cfg.storedAuth(marked)
	}
	return cluster.mode != "" || !cfg.needsClusterACLs(), cfg.checkGuarded(cluster)
}

// checkStoredAuth applies checkGuarded to the data directory.
func (c *Config) checkStoredAuth() error {
	if c.Guarded == (Guarded{}) {
		return nil
	}
	cluster, _ := c.storedAuth(store.MarkedIndex(c.DataDir))
	return c.checkGuarded(cluster)
}

// storedAuth returns what the data directory says about the cluster, without locking it. behind is true if
// a member's state file lacks log entries up to the index marked, as after a crash.
func (c *Config) storedAuth(marked uint64) (cluster clusterAuth, behind bool) {
	if !c.dependsOnCluster() {
		return cluster, false
	}
	names := []string{command.SettingACLMode, command.SettingACLBootstrap, command.SettingTLS}
	if c.Role == command.RoleEdge {
		return authIn(edgedb.Peek(c.DataDir, names...)), false
	}

	id, _, err := datadir.Inspect(c.DataDir)
	if err == nil && id.ClusterID == "" && c.BootstrapExpect > 0 {
		cluster.mode = command.ACLOff // of the cluster that this node may form
	}
	if id.ClusterID == "" {
		return cluster, false
	}

	state, err := store.Peek(c.DataDir, names...)
	if behind = state.Applied < marked; err == nil && !behind && state.Applied > 0 {
		cluster = authIn(state.Settings)
	}
	// A cluster that began without TLS has no setting until all members have certificates.
	_, err = os.Stat(filepath.Join(c.DataDir, datadir.CertificatesName, requiredMarker))
	beganWithTLS := err == nil || c.ACL.Initial != nil || id.Starts == 0
	if state.Members > 1 && state.Settings[command.SettingTLS] == nil && !beganWithTLS {
		cluster.plainPeers = true
	}
	return cluster, behind
}

// authIn interprets the values of a cluster's settings, which are nil if they are not known.
func authIn(settings map[string][]byte) clusterAuth {
	if settings == nil {
		return clusterAuth{}
	}
	var acls command.ACLSetting
	_ = json.Unmarshal(settings[command.SettingACLMode], &acls) // the mode stays unknown
	if settings[command.SettingACLBootstrap] == nil {
		acls.Mode = cmp.Or(acls.Mode, command.ACLOff)
	}
	return clusterAuth{acls.Mode, acceptsPlainPeers(string(settings[command.SettingTLS]))}
}

func acceptsPlainPeers(setting string) bool {
	return setting == command.TLSOptional || setting == command.TLSMoving
}

// guardedPeriod is the time between attempts to learn how the cluster authenticates.
const guardedPeriod = 200 * time.Millisecond

// confirmAuth applies checkGuarded to the cluster's current state, which a new node or one that was down did not know
// at its start. The returned channel receives the error, if there is one.
func (r *nodeRun) confirmAuth() <-chan error {
	if !r.cfg.dependsOnCluster() {
		return nil
	}
	refusal := make(chan error, 1)
	r.background.Go(func() {
		mode := r.api.ConfirmACLMode(r.ctx)
		for delay := (retry.Backoff{Min: guardedPeriod, Max: 5 * time.Second}); mode == "" && retry.Sleep(r.ctx, delay.Next()); {
			mode = r.api.ConfirmACLMode(r.ctx)
		}
		setting, _ := r.info.tlsSetting()
		if err := r.cfg.checkGuarded(clusterAuth{mode, acceptsPlainPeers(setting)}); err != nil && mode != "" {
			refusal <- err
		}
	})
	return refusal
}
