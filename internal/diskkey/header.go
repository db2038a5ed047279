// Package diskkey keeps the key of an encrypted state disk: sealed to the TPM, and encrypted to the cluster's root for recovery.
//
//	0       the labels of every state disk, so that older releases and installers leave the disk alone
//	4 KiB   the header: magic, SHA-256 of the rest, JSON, zeros
//	8 KiB   a copy, written after the first is durable
//	1 MiB   ext4 in dm-crypt
package diskkey

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"io"
	"os"
	"slices"

	"github.com/google/uuid"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/tpm"
)

// DataOffset is where the encrypted part of a disk begins.
const DataOffset = 1 << 20

const (
	magic    = "runink state disk: encrypted v2\n"
	slotSize = 4096
	bodySize = slotSize - len(magic) - sha256.Size
	keySize  = 64 // AES-256 in XTS
)

func slots() []int64 { return []int64{slotSize, 2 * slotSize} }

// Header is what a disk says of its key. Nothing in it is secret.
type Header struct {
	State   uuid.UUID  `json:"state"` // as in the labels
	Node    string     `json:"node"`
	Control bool       `json:"control,omitempty"`
	Check   []byte     `json:"check"` // SHA-256 of the key
	Sealed  tpm.Sealed `json:"sealed"`
	// Announced opens the disk at the next boot although PCR 7 has changed. An operator asks for it, or new revocations need it.
	Announced *tpm.Sealed `json:"announced,omitempty"`
	Root      string      `json:"root,omitempty"` // fingerprint of the root that opens Recovery; empty until the node has joined
	Recovery  []byte      `json:"recovery,omitempty"`
}

// NewKey draws the disk's key.
func (h *Header) NewKey() []byte {
	key := make([]byte, keySize)
	rand.Read(key)
	h.Check = sum(key)
	return key
}

// Fits reports whether key is the disk's.
func (h *Header) Fits(key []byte) bool { return bytes.Equal(sum(key), h.Check) }

func sum(b []byte) []byte {
	s := sha256.Sum256(b)
	return s[:]
}

// Read returns the first whole copy of the header of a state. Errors: NotFound if there is none.
func Read(disk io.ReaderAt, state uuid.UUID) (*Header, error) {
	slot := make([]byte, slotSize)
	for _, at := range slots() {
		if _, err := disk.ReadAt(slot, at); err != nil {
			return nil, err
		}
		var h Header
		body := slot[slotSize-bodySize:]
		if bytes.Equal(slot, slotOf(body)) && json.Unmarshal(bytes.TrimRight(body, "\x00"), &h) == nil && h.State == state {
			return &h, nil
		}
	}
	return nil, errs.E(errs.NotFound, "read the disk's key", "there is no header")
}

func slotOf(body []byte) []byte { return slices.Concat([]byte(magic), sum(body), body) }

// Write replaces the copies that differ from h, one after the other, so that a power cut leaves a whole one.
func (h *Header) Write(disk *os.File) error {
	text, err := json.Marshal(h)
	if err != nil {
		return err
	}
	body := make([]byte, bodySize)
	if copy(body, text) < len(text) {
		return errs.E(errs.Internal, "write the disk's key", "the header has %d bytes", len(text))
	}
	slot, old := slotOf(body), make([]byte, slotSize)
	for _, at := range slots() {
		if _, err := disk.ReadAt(old, at); err != nil {
			return err
		}
		if bytes.Equal(old, slot) {
			continue
		}
		if _, err := disk.WriteAt(slot, at); err != nil {
			return err
		}
		if err := disk.Sync(); err != nil {
			return err
		}
	}
	return nil
}
