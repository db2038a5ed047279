package diskkey

import (
	"errors"

	"github.com/runink/runink/internal/tpm"
)

// Unseal returns the disk's key. If the firmware's measurements have changed, the change was announced, and Secure Boot is on,
// it seals the key to the new measurements. Success ends an announcement. The caller writes the header.
//
// Errors: those of tpm.TPM.Unseal.
func (h *Header) Unseal(t *tpm.TPM, secureBoot bool) (key []byte, resealed bool, err error) {
	key, err = t.Unseal(h.Sealed)
	if errors.Is(err, tpm.Firmware) && h.Announced != nil && secureBoot {
		if key, err = t.Unseal(*h.Announced); err != nil {
			return nil, false, err
		}
		sealed, err := t.Seal(key)
		if err != nil {
			return nil, false, err
		}
		h.Sealed, resealed = sealed, true
	}
	if err == nil {
		h.Announced = nil
	}
	return key, resealed, err
}
