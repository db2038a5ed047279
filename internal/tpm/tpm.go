// Package tpm uses a TPM 2.0 to seal a key to the firmware's Secure Boot keys.
//
// A TPM is known by its endorsement key, which survives clearing. The operator pins that key, so no maker's certificate is checked.
package tpm

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/google/go-attestation/attest"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// The registers that count (TCG PC Client Platform Firmware Profile, 3.3.4).
const (
	PCRPrograms   = 4
	PCRSecureBoot = 7
)

// TPM is a connection to a TPM. It is not safe for concurrent use.
type TPM struct {
	conn attest.CommandChannelTPM20
	*attest.TPM
}

type device struct{ io.ReadWriteCloser }

// MeasurementLog implements attest.CommandChannelTPM20.
func (device) MeasurementLog() ([]byte, error) {
	return os.ReadFile("/sys/kernel/security/tpm0/binary_bios_measurements")
}

// Open connects to this machine's TPM. Errors: NotFound if there is none.
func Open() (*TPM, error) {
	const path = "/dev/tpmrm0"
	// os.OpenFile would make it non-blocking, and a read then returns nothing until the TPM has answered.
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errs.E(errs.NotFound, "", "this machine has no TPM 2.0").WithHint("switch the TPM on in the firmware's setup")
	} else if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return New(device{os.NewFile(uintptr(fd), path)})
}

// New uses a connection until Close.
func New(conn attest.CommandChannelTPM20) (*TPM, error) {
	lib, err := attest.OpenTPM(&attest.OpenConfig{CommandChannel: conn})
	return &TPM{conn: conn, TPM: lib}, err
}

// Fingerprint names a TPM by the SubjectPublicKeyInfo of its endorsement key.
func Fingerprint(endorsementKey []byte) string {
	sum := sha256.Sum256(endorsementKey)
	return fmt.Sprintf("tpm:%x", sum[:16])
}

// EndorsementKey returns a SubjectPublicKeyInfo. It takes seconds on a TPM without a certificate.
func (t *TPM) EndorsementKey() ([]byte, error) {
	keys, err := t.EKs()
	if err != nil {
		return nil, fmt.Errorf("read the TPM's endorsement key: %w", err)
	}
	return x509.MarshalPKIXPublicKey(keys[0].Public)
}
