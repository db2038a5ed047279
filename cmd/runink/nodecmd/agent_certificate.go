package nodecmd

import (
	"log/slog"

	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/internal/wake"
)

// earlyRenewal triggers the renewal of a worker's certificate ahead of its normal schedule.
type earlyRenewal struct {
	dir pki.NodeDir
	log *slog.Logger
	due chan struct{} // capacity 1
}

// onCAGeneration handles a report of the cluster's CA generation. If the cluster's generation is newer than the
// node's, it triggers a renewal, because a node learns of CA changes only when it receives a certificate.
func (c earlyRenewal) onCAGeneration(generation uint64) {
	known, err := c.dir.Revoked()
	if err != nil {
		c.log.Error("cannot read the list of revoked CAs", "err", err)
		return
	}
	if known.Generation < generation {
		c.renew()
	}
}

// onStart triggers a renewal if the node trusts two root CAs, as it does during a root rotation. The renewal request
// tells the cluster which root the node booted with.
func (c earlyRenewal) onStart() error {
	roots, err := c.dir.Roots()
	if len(roots) > 1 {
		c.renew()
	}
	return err
}

func (c earlyRenewal) renew() {
	wake.Up(c.due)
}
