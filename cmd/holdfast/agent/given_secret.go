package agent

import (
	"os"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

// secretRestartDelay lets the response to the operator leave before the node restarts.
const secretRestartDelay = 100 * time.Millisecond

// adoptSecret makes this learner a holder of the cluster secret. It restarts the node, so that all peers see its new certificate.
func (r *nodeRun) adoptSecret(secret []byte) error {
	if r.certificates == nil {
		return command.ErrNoTarget.With("%s runs without TLS", r.cfg.Node)
	}
	if err := r.certificates.keeper.StoreSecret(secret); err != nil {
		return err
	}
	time.AfterFunc(secretRestartDelay, func() { r.node.Restart("this node was given the cluster secret") })
	return nil
}

// useGivenSecret treats a secret that adoptSecret has stored like --tls-secret-file. A configured secret replaces it, also while
// the node runs, so the result is the value for pki.Config.NextSecretFile.
func (r *nodeRun) useGivenSecret() (next func() string) {
	t := &r.cfg.TLS
	switch file, lifetime := pki.StoredSecret(r.certificatesDir()); {
	case file == "":
	case t.Mode == TLSAuto && !t.HasSecret():
		t.SecretFile, t.Lifetime = file, lifetime
		r.log.Info("using the cluster secret from holdfast recover until the configuration has tls-secret-file; delete it and restart if this node was not promoted",
			"file", file)
		return r.host.SecretFile
	case t.HasSecret() && !isSameFile(t.SecretFile, file):
		_ = pki.EraseStoredSecret(r.certificatesDir()) // the next start tries again
	}
	return nil
}

func isSameFile(a, b string) bool {
	first, _ := os.Stat(a)
	second, _ := os.Stat(b)
	return os.SameFile(first, second)
}

// ownAuthorities returns the fingerprints of the trusted CAs if they derive from a cluster secret.
func (r *nodeRun) ownAuthorities() []string {
	if r.cfg.TLS.Mode != TLSAuto {
		return nil
	}
	return r.certificates.caFingerprints()
}
