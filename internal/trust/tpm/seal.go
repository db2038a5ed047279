package tpm

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"
	"github.com/google/go-tpm/tpmutil"

	"github.com/runink/runink/internal/errs"
)

// Sealed is a key that only one TPM can unseal, and only while PCR 7 is unchanged.
type Sealed struct {
	TPM     string `json:"tpm"` // the TPM's fingerprint
	Public  []byte `json:"public"`
	Private []byte `json:"private"`
	// Until, if set, replaces the PCR 7 condition: the key can be unsealed while the TPM's clock, in milliseconds,
	// is below this value.
	Until uint64 `json:"until,omitempty"`
}

// ChangeWindow is how long a key from SealForChange remains valid for unsealing. The TPM's clock advances only while
// the machine is on.
const ChangeWindow = 24 * time.Hour

// Locked is the reason why a key cannot be unsealed.
type Locked string

// The reasons, with their API names.
const (
	Moved    Locked = "moved"
	Cleared  Locked = "cleared"
	Firmware Locked = "firmware"
	Failed   Locked = "failed"
)

// Error implements error.
func (l Locked) Error() string { return "the state disk is locked: " + l.Cause() }

// Cause returns a human-readable description of the reason.
func (l Locked) Cause() string {
	return map[Locked]string{
		Moved:    "it is sealed to the TPM of another machine",
		Cleared:  "the TPM was cleared",
		Firmware: "the firmware's Secure Boot keys or settings have changed, or the option ROMs that it starts",
		Failed:   "the TPM is missing or has failed",
	}[l]
}

// storageSession is the TPM's storage root key, with a policy session for either the current PCR 7 value or a time
// limit.
type storageSession struct {
	tpm    transport.TPM
	root   tpm2.NamedHandle
	salted tpm2.AuthOption // encrypts keys on the TPM bus
	policy tpm2.Session
}

const nonceSize = 16

func (t *TPM) withStorage(until uint64, fn func(storageSession) error) (err error) {
	s := storageSession{tpm: transport.FromReadWriter(t.conn)}
	root, err := tpm2.CreatePrimary{PrimaryHandle: tpm2.TPMRHOwner, InPublic: tpm2.New2B(tpm2.ECCSRKTemplate)}.Execute(s.tpm)
	if err != nil {
		return fmt.Errorf("create the TPM's storage key: %w", err)
	}
	defer flush(s.tpm, root.ObjectHandle, &err)
	public, err := root.OutPublic.Contents()
	if err != nil {
		return err
	}
	s.root, s.salted = tpm2.NamedHandle{Handle: root.ObjectHandle, Name: root.Name}, tpm2.Salted(root.ObjectHandle, *public)
	if s.policy, _, err = tpm2.PolicySession(s.tpm, tpm2.TPMAlgSHA256, nonceSize, s.salted, tpm2.AESEncryption(128, tpm2.EncryptOut)); err != nil {
		return err
	}
	defer flush(s.tpm, s.policy.Handle(), &err)
	if until != 0 {
		err = t.policyUntil(s.policy.Handle(), until)
	} else {
		_, err = tpm2.PolicyPCR{PolicySession: s.policy.Handle(), Pcrs: pcrSelection(PCRSecureBoot)}.Execute(s.tpm)
	}
	if err != nil {
		return err
	}
	return fn(s)
}

// policyUntil runs TPM2_PolicyCounterTimer against the clock (TPM 2.0 Library, part 3, 23.10). go-tpm does not
// implement this command.
func (t *TPM) policyUntil(session tpm2.TPMHandle, until uint64) error {
	const clockOffset, unsignedLess = uint16(8), uint16(5)
	_, code, err := tpmutil.RunCommand(t.conn, tpmutil.Tag(tpm2.TPMSTNoSessions), tpmutil.Command(tpm2.TPMCCPolicyCounterTimer),
		session, uint16(8), until, clockOffset, unsignedLess)
	if err == nil && code != 0 {
		return tpm2.TPMRC(code)
	}
	return err
}

func flush(tpm transport.TPM, h tpm2.TPMHandle, firstErr *error) {
	if _, err := (tpm2.FlushContext{FlushHandle: h}).Execute(tpm); *firstErr == nil {
		*firstErr = err
	}
}

func pcrSelection(pcrs ...uint) tpm2.TPMLPCRSelection {
	return tpm2.TPMLPCRSelection{PCRSelections: []tpm2.TPMSPCRSelection{{Hash: tpm2.TPMAlgSHA256, PCRSelect: tpm2.PCClientCompatible.PCRs(pcrs...)}}}
}

// Measured returns the value of a PCR. It fails if the firmware has not extended that PCR.
func (t *TPM) Measured(pcr uint) ([]byte, error) {
	read, err := tpm2.PCRRead{PCRSelectionIn: pcrSelection(pcr)}.Execute(transport.FromReadWriter(t.conn))
	if err != nil {
		return nil, fmt.Errorf("read PCR %d: %w", pcr, err)
	}
	if d := read.PCRValues.Digests; len(d) == 1 && len(bytes.Trim(d[0].Buffer, "\x00")) > 0 {
		return d[0].Buffer, nil
	}
	return nil, errs.E(errs.Invalid, "", "the firmware has not measured anything into PCR %d with SHA-256", pcr).
		WithHint("boot with UEFI, and enable the TPM's SHA-256 bank in the firmware setup")
}

// Seal seals a key of up to 128 bytes.
func (t *TPM) Seal(key []byte) (sealed Sealed, err error) {
	if _, err := t.Measured(PCRSecureBoot); err != nil { // any software could unseal a key that is sealed to an empty PCR
		return sealed, err
	}
	return t.seal(key, 0)
}

// SealForChange seals a key to this TPM for the duration ChangeWindow. There is no PCR condition, because the value
// of PCR 7 after adding an expansion card cannot be predicted. Any software that the machine boots during that time
// can therefore unseal the key.
func (t *TPM) SealForChange(key []byte) (Sealed, error) {
	now, err := tpm2.ReadClock{}.Execute(transport.FromReadWriter(t.conn))
	if err != nil {
		return Sealed{}, fmt.Errorf("read the TPM's clock: %w", err)
	}
	return t.seal(key, now.CurrentTime.ClockInfo.Clock+uint64(ChangeWindow.Milliseconds()))
}

func (t *TPM) seal(key []byte, until uint64) (sealed Sealed, err error) {
	ek, err := t.EndorsementKey()
	if err != nil {
		return sealed, err
	}
	err = t.withStorage(until, func(s storageSession) error {
		policy, err := tpm2.PolicyGetDigest{PolicySession: s.policy.Handle()}.Execute(s.tpm)
		if err != nil {
			return err
		}
		session := tpm2.HMAC(tpm2.TPMAlgSHA256, nonceSize, s.salted, tpm2.AESEncryption(128, tpm2.EncryptIn))
		created, err := tpm2.Create{
			ParentHandle: tpm2.AuthHandle{Handle: s.root.Handle, Name: s.root.Name, Auth: session},
			InSensitive: tpm2.TPM2BSensitiveCreate{
				Sensitive: &tpm2.TPMSSensitiveCreate{Data: tpm2.NewTPMUSensitiveCreate(&tpm2.TPM2BSensitiveData{Buffer: key})},
			},
			InPublic: tpm2.New2B(tpm2.TPMTPublic{
				Type: tpm2.TPMAlgKeyedHash, NameAlg: tpm2.TPMAlgSHA256, AuthPolicy: policy.PolicyDigest,
				// NoDA exempts the key from dictionary attack protection, which would count each power loss as a
				// failed authorization attempt.
				ObjectAttributes: tpm2.TPMAObject{FixedTPM: true, FixedParent: true, AdminWithPolicy: true, NoDA: true},
			}),
		}.Execute(s.tpm)
		if err != nil {
			return fmt.Errorf("seal a key: %w", err)
		}
		sealed = Sealed{TPM: Fingerprint(ek), Public: created.OutPublic.Bytes(), Private: created.OutPrivate.Buffer, Until: until}
		return nil
	})
	return sealed, err
}

// Unseal returns the key. Errors: Moved, Cleared, Firmware, or the error of a failing TPM.
func (t *TPM) Unseal(sealed Sealed) (key []byte, err error) {
	err = t.withStorage(sealed.Until, func(s storageSession) (err error) {
		loaded, err := tpm2.Load{
			ParentHandle: s.root, InPublic: tpm2.BytesAs2B[tpm2.TPMTPublic](sealed.Public), InPrivate: tpm2.TPM2BPrivate{Buffer: sealed.Private},
		}.Execute(s.tpm)
		if err != nil {
			return err
		}
		defer flush(s.tpm, loaded.ObjectHandle, &err)
		opened, err := tpm2.Unseal{ItemHandle: tpm2.AuthHandle{Handle: loaded.ObjectHandle, Name: loaded.Name, Auth: s.policy}}.Execute(s.tpm)
		if err == nil {
			key = opened.OutData.Buffer
		}
		return err
	})
	if errs.IsAny(err, tpm2.TPMRCPolicyFail, tpm2.TPMRCPolicy) {
		return nil, Firmware
	}
	if !errors.Is(err, tpm2.TPMRCIntegrity) {
		return key, err
	}
	ek, err := t.EndorsementKey()
	if err != nil {
		return nil, err
	}
	if Fingerprint(ek) != sealed.TPM {
		return nil, Moved
	}
	return nil, Cleared
}
