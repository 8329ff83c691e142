package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"

	"github.com/holdfast-db/holdfast/command"
)

// A node whose certificate has expired cannot connect to its peers, which would tell it that it was
// removed. It learns that from the response to its certificate request instead.

// Removed returns a channel that receives command.ErrRemoved when a learner or an edge without a valid
// certificate learns from a voter that it was removed or locked out.
func (k *Keeper) Removed() <-chan error { return k.removed }

// removedFrom returns enrollResponse.RemovedFrom for a request that was rejected with the given error.
func (c *Config) removedFrom(cs tls.ConnectionState, rejection error) (none command.Cluster) {
	if c.HasRemoved == nil || !errors.Is(rejection, command.ErrRemoved) || len(cs.PeerCertificates) == 0 {
		return none
	}
	leaf := cs.PeerCertificates[0]
	if name, err := NameOf(leaf); err != nil || !c.HasRemoved(name.Credential(), EnrollmentOf(leaf)) {
		return none
	}
	return c.ownCluster()
}

// believesRemoval reports whether the node accepts enrollResponse.RemovedFrom from the holder of a verified
// voter's certificate. Another cluster or a former home site may have the same CA, but has no say.
func (c *Config) believesRemoval(from command.Cluster, voter *x509.Certificate) bool {
	if own := c.ownCluster(); !c.HasData || own.ID == "" || from.ID != own.ID || from.Epoch < own.Epoch {
		return false
	}
	name, err := NameOf(voter)
	return err == nil && (c.CheckNode == nil || c.CheckNode(name.Credential(), EnrollmentOf(voter)) == nil)
}

func (c *Config) ownCluster() command.Cluster {
	if c.OwnCluster == nil {
		return command.Cluster{}
	}
	return c.OwnCluster()
}
