package diskkey

import (
	"crypto/ecdsa"
	"crypto/hpke"
	"crypto/x509"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pki"
)

// info binds the copy to the node's name, so that one node cannot have the operator open the disk of another.
func (h *Header) info() []byte { return []byte(magic + h.State.String() + h.Node) }

// Escrow encrypts the key to a root (HPKE, RFC 9180), in place of any other root.
func (h *Header) Escrow(key []byte, root *x509.Certificate) error {
	public, ok := root.PublicKey.(*ecdsa.PublicKey)
	if !ok {
		return errs.E(errs.Invalid, "encrypt the disk's key", "the root has a %T", root.PublicKey)
	}
	point, err := public.ECDH()
	if err != nil {
		return err
	}
	to, err := hpke.NewDHKEMPublicKey(point)
	if err != nil {
		return err
	}
	h.Root = pki.CertFingerprint(root)
	h.Recovery, err = hpke.Seal(to, hpke.HKDFSHA256(), hpke.AES256GCM(), h.info(), key)
	return err
}

// Recover returns the key with the help of one of the roots' private keys.
func (h *Header) Recover(roots ...*ecdsa.PrivateKey) ([]byte, error) {
	const op = "recover the disk's key"
	if h.Root == "" {
		return nil, errs.E(errs.NotFound, op, "the node had not joined a cluster, so the disk has no copy of its key").
			WithHint("boot the machine with runink.wipe=state:%s", h.State)
	}
	for _, root := range roots {
		if pin, err := pki.Fingerprint(root.Public()); err != nil {
			return nil, err
		} else if pin != h.Root {
			continue
		}
		scalar, err := root.ECDH()
		if err != nil {
			return nil, err
		}
		private, err := hpke.NewDHKEMPrivateKey(scalar)
		if err != nil {
			return nil, err
		}
		key, err := hpke.Open(private, hpke.HKDFSHA256(), hpke.AES256GCM(), h.info(), h.Recovery)
		if err != nil {
			return nil, errs.E(errs.Corrupt, op, "the disk's header was changed: %w", err).WithHint("do not trust this machine")
		}
		return key, nil
	}
	return nil, errs.E(errs.Denied, op, "it needs the root %.80q", h.Root).WithHint("use the context that has this root's root.key")
}
