// Package evidence has both sides of an attestation: a machine proves by its TPM what it has booted, and the leader checks that.
package evidence

import (
	"crypto/sha256"
	"fmt"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/tpm"
)

// Prover is the machine's side of attestations.
type Prover struct {
	// Request asks for a challenge.
	Request *v1.ChallengeRequest

	t   *tpm.TPM
	key *tpm.AttestationKey
}

// NewProver makes an attestation key.
func NewProver(t *tpm.TPM) (*Prover, error) {
	key, err := t.NewAttestationKey()
	if err != nil {
		return nil, err
	}
	return &Prover{t: t, key: key, Request: &v1.ChallengeRequest{
		EndorsementKey: key.EndorsementKey, AttestationKey: key.Public,
		CreationData: key.CreationData, CreationAttestation: key.CreationAttestation, CreationSignature: key.CreationSignature,
	}}, nil
}

// Answer opens a challenge, and quotes what the machine has booted. nodeKey is a key's fingerprint, or empty.
func (p *Prover) Answer(c *v1.ChallengeResponse, nodeKey string) (_ *v1.AttestRequest, err error) {
	a := &v1.AttestRequest{NodeKey: nodeKey}
	if a.Secret, err = p.key.Activate(c.GetCredential(), c.GetSeed()); err != nil {
		return nil, fmt.Errorf("open the challenge: %w", err)
	}
	for _, pcr := range quoted() {
		value, err := p.t.Measured(pcr)
		if err != nil {
			return nil, err
		}
		a.Pcrs = append(a.Pcrs, value)
	}
	if a.Quote, a.Signature, err = p.key.Quote(nonce(a), quoted()...); err != nil {
		return nil, err
	}
	a.EventLog, err = p.t.MeasurementLog()
	return a, err
}

func quoted() []uint { return []uint{tpm.PCRPrograms, tpm.PCRSecureBoot} }

func nonce(a *v1.AttestRequest) []byte {
	sum := sha256.Sum256(slices.Concat(a.GetSecret(), []byte(a.GetNodeKey())))
	return sum[:]
}
