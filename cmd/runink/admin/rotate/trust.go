package rotate

import (
	"crypto/x509"
	"fmt"
	"io"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/trust/pki"
)

// UpdateTrust saves the cluster's revocation list in the context, so that the client rejects control nodes with
// certificates from a revoked CA. It also pins a new root CA if the currently pinned root has signed it.
func UpdateTrust(cfg *clientconfig.Config, name string, st *v1.ClusterStatusResponse, progress io.Writer) error {
	name, cc, err := cfg.Select(name)
	if err != nil {
		return err
	}
	if r := st.GetRevoked(); len(r.GetKeys()) > 0 {
		if err := pki.NodeDir(cfg.File(name, "")).SaveRevoked(pki.Revoked{Generation: r.GetGeneration(), Keys: r.GetKeys()}); err != nil {
			return err
		}
	}
	if len(st.GetAuthorityChain()) == 0 { // the replica has not received the state yet
		return nil
	}
	pin, err := newestPin(st.GetAuthorityChain(), cc.CA)
	if err != nil || pin == cc.CA {
		return err
	}
	cc.CA = pin
	fmt.Fprintf(progress, "The cluster has a new root CA. Context %s now pins it: %s\n", name, cc.CA)
	return cfg.Save()
}

// newestPin returns the fingerprint of the newest root in a chain that is pinned, or that the pinned root has signed.
func newestPin(der [][]byte, pin string) (string, error) {
	chain, err := pki.ParseChain(der)
	if err != nil {
		return "", err
	}
	pinned, err := pki.PinnedRoot(chain, pin)
	if err != nil {
		return "", err
	}
	return pki.CertFingerprint(pki.Endorsed([]*x509.Certificate{pinned}, chain)[0]), nil
}
