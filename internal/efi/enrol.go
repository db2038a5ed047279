package efi

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/runink/runink/internal/errs"
)

const opEnrol = "enrol the site's keys"

// SplitSigned divides a signed variable into its EFI_VARIABLE_AUTHENTICATION_2 (8.2) and its content.
func SplitSigned(signed []byte) (header, content []byte, err error) {
	const timeBytes = 16
	if len(signed) >= timeBytes+4 {
		if n := timeBytes + int(binary.LittleEndian.Uint32(signed[timeBytes:])); n <= len(signed) {
			return signed[:n], signed[n:], nil
		}
	}
	return nil, nil, errs.E(errs.Corrupt, "read a signed firmware variable", "it is cut short")
}

// Enrol gives firmware in setup mode the signed variables "db", "KEK", "PK" and perhaps "dbx", and reports whether it did. With
// keepVendor, the certificates that the firmware has, or else its defaults, stay beside them.
//
// PK comes last, because it ends setup mode. So an enrolment that is cut off can be repeated.
func Enrol(v Vars, signed map[string][]byte, keepVendor bool) (bool, error) {
	if setup, err := isOn(v, "SetupMode"); err != nil || !setup {
		return false, err
	}
	if pk, err := v.Get("PK" + Global); err != nil || len(pk) > 0 {
		return false, err
	}
	for _, key := range []struct {
		name, namespace string
		keep            bool
	}{{"db", Security, keepVendor}, {"dbx", Security, true}, {"KEK", Global, keepVendor}, {"PK", Global, false}} {
		header, ours, err := update(signed, key.name)
		if err != nil {
			return false, err
		}
		present, err := v.Get(key.name + key.namespace)
		if err != nil {
			return false, err
		}
		var want []byte
		if key.keep {
			want = present
		}
		if key.keep && keepVendor && len(want) == 0 {
			if want, err = v.Get(key.name + "Default" + Global); err != nil {
				return false, err
			}
			if len(want) == 0 && key.name == "db" {
				return false, errs.E(errs.Conflict, opEnrol, "the firmware has no certificates of its vendor to keep, so the ROMs of its cards would not start").
					WithHint("restore its factory keys and delete only PK; or use runink.enroll=only if the machine boots without such ROMs")
			}
		}
		if !bytes.Contains(want, ours) {
			want = slices.Concat(want, ours)
		}
		if bytes.Equal(want, present) { // firmware refuses a second write with the same time
			continue
		}
		// In setup mode only the signature of PK is checked, so the others may have more content than was signed.
		if err := v.Set(key.name+key.namespace, Authenticated, slices.Concat(header, want)); err != nil {
			return false, errs.E(errs.Unavailable, opEnrol, "%s: %w", key.name, err).WithHint("enrol db.cer, KEK.cer and PK.cer in the firmware's menu")
		}
	}
	return true, nil
}

// update returns the header for writing a variable, and the site's share of its content.
func update(signed map[string][]byte, name string) (header, content []byte, err error) {
	if name == "dbx" && signed[name] == nil { // the site revokes nothing, but the vendor's certificates need the vendor's revocations
		header, _, err = SplitSigned(signed["db"])
		return header, nil, err
	}
	return SplitSigned(signed[name])
}
