package efi

import (
	"bytes"
	"slices"

	"github.com/runink/runink/internal/errs"
)

// Appending are the attributes of a signed write that adds to a variable (8.2).
const Appending = Authenticated | 0x40

// RevokedHashes returns the hashes of programs in a site's signed update of dbx, which may be empty. Its content is one
// EFI_SIGNATURE_LIST of SHA-256 hashes (32.4.1).
func RevokedHashes(update []byte) (hashes [][]byte, err error) {
	if len(update) == 0 {
		return nil, nil
	}
	const listHeader, owner, hash = 28, 16, 32
	_, list, err := SplitSigned(update)
	if err != nil {
		return nil, err
	}
	if len(list) < listHeader || (len(list)-listHeader)%(owner+hash) != 0 {
		return nil, errs.E(errs.Corrupt, "read the revoked programs", "the list has %d bytes", len(list))
	}
	for entry := range slices.Chunk(list[listHeader:], owner+hash) {
		hashes = append(hashes, entry[owner:])
	}
	return hashes, nil
}

// LacksRevocations reports whether the firmware would still start a program that update revokes.
func LacksRevocations(v Vars, update []byte) (bool, error) {
	hashes, err := RevokedHashes(update)
	if err != nil || len(hashes) == 0 {
		return false, err
	}
	dbx, err := v.Get("dbx" + Security)
	return slices.ContainsFunc(hashes, func(h []byte) bool { return !bytes.Contains(dbx, h) }), err
}

// Revoke adds update to the firmware's dbx, and reads the result back. That changes PCR 7 from the next boot on.
func Revoke(v Vars, update []byte) error {
	const op, hint = "revoke programs in the firmware", "check that the firmware has the site's KEK, and room in dbx; its menu can import dbx.auth"
	if err := v.Set("dbx"+Security, Appending, update); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err).WithHint(hint)
	}
	lacks, err := LacksRevocations(v, update)
	if err == nil && lacks {
		return errs.E(errs.Unavailable, op, "the firmware has accepted the update of dbx, and has not stored it").WithHint(hint)
	}
	return err
}
