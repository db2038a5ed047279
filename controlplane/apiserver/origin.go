package apiserver

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"net/netip"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pki"
	"github.com/runink/runink/internal/seal"
)

// origin is what a cluster is founded with: all of it new, or that of the cluster in a backup.
type origin struct {
	id     string
	prefix netip.Prefix // ULA /48
	kek    seal.KEK
	nodes  *pki.Authority // the intermediate, with the root
	slices *pki.Authority // nil: made when the node's clock is right

	// Of a backup whose authority of nodes the operator replaced: that authority, and its successor's generation.
	former     []identity.Former
	revoked    []string // of the backup
	generation uint64
}

// origin reads what the operator sent.
func (f *founding) origin(req *v1.BootstrapRequest) (origin, error) {
	if len(req.GetClusterRecord()) > 0 {
		o, err := originOf(req.GetClusterRecord(), req.GetRecoveryKey())
		if err != nil {
			return o, err
		}
		return o, f.replace(&o, req)
	}
	return f.newOrigin(req)
}

// replace gives a cluster from a backup the authority that the operator signed for this node's offer, if there is one.
// That of the backup may have been revoked since, and was on the disks of the control nodes that were lost.
func (f *founding) replace(o *origin, req *v1.BootstrapRequest) error {
	chain, err := pki.ParseChain(req.GetIntermediateChain())
	if err != nil {
		return err
	}
	if !f.ca.PublicKey.Equal(chain[0].PublicKey) {
		return nil
	}
	var c identity.Cluster
	if err := json.Unmarshal(req.GetClusterRecord(), &c); err != nil {
		return errs.E(errs.Invalid, "bootstrap", "%w", err).WithField("cluster_record")
	}
	// Its slices' authority stays the present one, so no run is older than the change.
	o.former = []identity.Former{{Key: pki.CertFingerprint(o.nodes.Cert()), SliceCA: c.SliceCA, SliceKey: c.SliceKey}}
	o.nodes = &pki.Authority{Key: f.ca, Chain: chain}
	o.generation = c.Next(chain[0].NotBefore.Add(pki.Backdate))
	return nil
}

func (f *founding) newOrigin(req *v1.BootstrapRequest) (o origin, err error) {
	const op = "bootstrap"
	chain, err := pki.ParseChain(req.GetIntermediateChain())
	if err != nil {
		return o, err
	}
	if !f.ca.PublicKey.Equal(chain[0].PublicKey) {
		return o, errs.E(errs.Invalid, op, "the intermediate is for another key than this node offered").WithField("intermediate_chain").WithHint("ask for the offer again")
	}
	root, err := pki.PinnedRoot(chain, f.s.o.Config.CA)
	if err != nil {
		return o, err
	}
	o.nodes = &pki.Authority{Key: f.ca, Chain: []*x509.Certificate{chain[0], root}}
	id := make([]byte, 16)
	if _, err := rand.Read(id); err != nil {
		return o, errs.E(errs.Internal, op, "%w", err)
	}
	o.id = hex.EncodeToString(id)
	if o.kek, err = seal.NewKEK(); err != nil {
		return o, err
	}
	o.prefix, err = newPrefix()
	return o, err
}

// originOf is that of the cluster whose record a backup has.
func originOf(record []byte, recovery string) (o origin, err error) {
	const op = "bootstrap"
	var c identity.Cluster
	if err := json.Unmarshal(record, &c); err != nil {
		return o, errs.E(errs.Invalid, op, "%w", err).WithField("cluster_record")
	}
	if o.kek, err = seal.RecoveryKEK(recovery); err != nil {
		return o, err
	}
	if o.kek.ID() != c.KEK {
		return o, errs.E(errs.Denied, op, "the recovery key is %s, and the backup is sealed with %s", o.kek.ID(), c.KEK).WithField("recovery_key").
			WithHint("use the recovery key that was shown when the cluster was founded, or by the last `runink cluster rotate secrets` before the backup")
	}
	o.id, o.prefix, o.generation, o.revoked = c.ID, c.Prefix, c.Generation, c.Revoked
	if o.nodes, err = replica.UnsealAuthority(o.kek, c.CAKey, replica.CAContext(c.ID), c.Chain); err != nil {
		return o, err
	}
	o.slices, err = replica.UnsealAuthority(o.kek, c.SliceKey, replica.SliceCAContext(c.ID), [][]byte{c.SliceCA})
	return o, err
}

// complete makes what is dated by this node's clock.
func (o *origin) complete(cluster string, now time.Time) (err error) {
	if o.slices == nil {
		o.slices, err = pki.NewSliceAuthority(cluster, now)
	}
	return err
}
