// Package evidence has both sides of an attestation: a machine proves by its TPM what it has booted, and the leader checks that.
package evidence

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/google/go-attestation/attest"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/tpm"
)

// parentHandle is where the TPM keeps the parent of attestation keys. It is an elliptic key, which a TPM makes much faster
// than the usual RSA key.
const parentHandle = 0x81007460

// Prover is the machine's side of attestations.
type Prover struct {
	// Request asks for a challenge.
	Request *v1.ChallengeRequest

	t   *tpm.TPM
	key *attest.AK
}

// NewProver makes an attestation key, which the kernel removes from the TPM when the connection ends.
func NewProver(t *tpm.TPM) (*Prover, error) {
	ek, err := t.EndorsementKey()
	if err != nil {
		return nil, err
	}
	key, err := t.NewAK(&attest.AKConfig{Algorithm: attest.ECDSA, Parent: &attest.ParentKeyConfig{Algorithm: attest.ECDSA, Handle: parentHandle}})
	if err != nil {
		return nil, fmt.Errorf("make an attestation key: %w", err)
	}
	p := key.AttestationParameters()
	return &Prover{t: t, key: key, Request: &v1.ChallengeRequest{
		EndorsementKey: ek, AttestationKey: p.Public, CreationData: p.CreateData, CreationAttestation: p.CreateAttestation, CreationSignature: p.CreateSignature,
	}}, nil
}

// Answer opens a challenge, and quotes what the machine has booted. nodeKey is a key's fingerprint, or empty.
func (p *Prover) Answer(c *v1.ChallengeResponse, nodeKey string) (_ *v1.AttestRequest, err error) {
	a := &v1.AttestRequest{NodeKey: nodeKey}
	if a.Secret, err = p.key.ActivateCredential(p.t.TPM, attest.EncryptedCredential{Credential: c.GetCredential(), Secret: c.GetSeed()}); err != nil {
		return nil, fmt.Errorf("open the challenge: %w", err)
	}
	for _, pcr := range quoted() {
		value, err := p.t.Measured(uint(pcr))
		if err != nil {
			return nil, err
		}
		a.Pcrs = append(a.Pcrs, value)
	}
	quote, err := p.key.QuotePCRs(p.t.TPM, nonce(a), attest.HashSHA256, quoted())
	if err != nil {
		return nil, fmt.Errorf("quote the TPM's registers: %w", err)
	}
	a.Quote, a.Signature = quote.Quote, quote.Signature
	a.EventLog, err = p.t.MeasurementLog()
	return a, err
}

func quoted() []int { return []int{tpm.PCRPrograms, tpm.PCRSecureBoot} }

func nonce(a *v1.AttestRequest) []byte {
	sum := sha256.Sum256(slices.Concat(a.GetSecret(), []byte(a.GetNodeKey())))
	return sum[:]
}
