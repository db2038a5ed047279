package secureboot

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/foxboron/go-uefi/efi/signature"
	"github.com/foxboron/go-uefi/efi/util"
	"github.com/foxboron/go-uefi/efivar"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/trust/efi"
)

// revokedFile is the signed dbx update in the key directory. It lists every binary that the site has revoked.
const revokedFile = "dbx.auth"

// Revoke adds EFI binaries, identified by their Hash, to the site's revocation list, and returns the full list. The
// list is included in every image that is signed afterwards, and is added to a machine's firmware when the machine
// boots such an image.
func Revoke(keyDir string, programs []string) (all []string, err error) {
	const op = "revoke programs"
	key, cert, err := loadFirmwareKey(keyDir, "KEK")
	if err != nil {
		return nil, err
	}
	update, err := loadRevoked(keyDir)
	if err != nil {
		return nil, err
	}
	if all, err = revokedPrograms(update); err != nil {
		return nil, err
	}
	oldCount := len(all)
	for _, p := range programs {
		all = slicesx.AppendNew(all, p)
	}
	if len(all) == oldCount { // Signing again would change the next image needlessly.
		return all, nil
	}
	list := signature.NewSignatureList(signature.CERT_SHA256_GUID)
	for _, p := range all {
		hash, err := hex.DecodeString(strings.TrimPrefix(p, "sha256:"))
		if err == nil {
			err = list.AppendBytes(*util.StringToGUID(ownerGUID), hash)
		}
		if err != nil {
			return nil, errs.E(errs.Invalid, op, "%s: %w", p, err)
		}
	}
	dbx := efivar.Dbx
	dbx.Attributes = efi.Appending
	_, signed, err := signature.SignEFIVariable(dbx, &signature.SignatureDatabase{list}, key, cert)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	return all, writeFiles(keyDir, 0o700, map[string][]byte{revokedFile: signed.Bytes()})
}

// loadRevoked reads the signed dbx update. It returns nil if the site has not revoked anything.
func loadRevoked(keyDir string) ([]byte, error) {
	update, err := os.ReadFile(filepath.Join(keyDir, revokedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return update, err
}

func revokedPrograms(update []byte) (programs []string, err error) {
	hashes, err := efi.RevokedHashes(update)
	for _, h := range hashes {
		programs = append(programs, fmt.Sprintf("sha256:%x", h))
	}
	return programs, err
}
