package pki

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"slices"

	"github.com/runink/runink/internal/errs"
)

// revokedFile is separate from member.json because every handshake reads it.
const revokedFile = "revoked.json"

// Revoked lists the node CAs that the cluster has replaced, and the control nodes that a recovery has given up.
type Revoked struct {
	// Generation increases whenever the cluster's CAs change. A node whose generation is lower than the leader's
	// renews its certificate.
	Generation uint64   `json:"generation"`
	Keys       []string `json:"keys"` // fingerprints
}

// Revoked loads the node's list of revoked CAs. It returns the zero value if the node has never received a list.
func (d NodeDir) Revoked() (Revoked, error) {
	var r Revoked
	data, err := readFile("read revoked CAs", d.Path(revokedFile))
	if errors.Is(err, errs.NotFound) {
		return r, nil
	}
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(data, &r); err != nil {
		return r, errs.E(errs.Corrupt, "read revoked CAs", "%w", err).At(d.Path(revokedFile))
	}
	return r, nil
}

// SaveRevoked replaces the node's list of revoked CAs, unless the stored list has the same or a later generation.
func (d NodeDir) SaveRevoked(r Revoked) error {
	stored, err := d.Revoked()
	if err != nil || stored.Generation >= r.Generation {
		return err
	}
	data, err := json.Marshal(r)
	if err != nil {
		return errs.E(errs.Internal, "write revoked CAs", "%w", err)
	}
	return d.write(revokedFile, data, 0o600)
}

// Trusts returns an error if the key or the CA of chain has been revoked. Verify must already have accepted the chain.
// Trusts reads the node's file, and is cheap enough to call on every handshake.
func (d NodeDir) Trusts(chain []*x509.Certificate) error {
	r, err := d.Revoked()
	if err != nil {
		return err
	}
	if key := AuthorityOf(chain); slices.Contains(r.Keys, key) {
		return errs.E(errs.Unauthenticated, "verify certificate", "the certificate was issued by CA %s, which was revoked", key).
			WithHint("cluster nodes renew their certificates automatically")
	}
	if len(r.Keys) > 0 && len(chain) > 0 && slices.Contains(r.Keys, CertFingerprint(chain[0])) {
		return errs.E(errs.Unauthenticated, "verify certificate", "the cluster was recovered without this control node").
			WithHint("switch it off, or wipe its disk and join it again")
	}
	return nil
}

// AuthorityOf returns the fingerprint of the CA that issued a node's certificate, or "" if the chain has no CA.
// Verify must already have accepted the chain.
func AuthorityOf(chain []*x509.Certificate) string {
	if len(chain) < 2 {
		return ""
	}
	return CertFingerprint(chain[1])
}
