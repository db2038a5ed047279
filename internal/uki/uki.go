// Package uki makes and reads unified kernel images: kernel, initramfs and command line in one EFI program, so that
// one signature covers all three.
//
// It promises that the same parts give the same bytes. It holds no private key: package secureboot signs.
package uki

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"debug/pe"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	"github.com/u-root/mkuimage/cpio"

	"github.com/runink/runink/internal/arch"
	"github.com/runink/runink/internal/errs"
)

// StubFile is systemd's EFI stub in the folder of an image.
const StubFile = "stub.efi"

// infoFile has the Info on a node that booted a UKI.
const infoFile = "etc/runink-signed.json"

// Info is what a UKI says about itself.
type Info struct {
	// ID is a digest of the other fields. It tells apart UKIs of one image with different arguments or keys.
	ID           string `json:"id"`
	Version      string `json:"version"` // this and the next two are from the image's manifest
	BuildTime    int64  `json:"build_time"`
	StateVersion uint16 `json:"state_version"`
	Arch         string `json:"arch"` // as Go names it
	Cmdline      string `json:"cmdline"`
	// Enrolment has the signed contents of the firmware variables PK, KEK and db, and the site's additions to dbx. They are public.
	Enrolment      map[string][]byte `json:"enrolment"`
	InitramfsBytes int               `json:"initramfs_bytes"`
}

// Parts are the files of an image.
type Parts struct{ Manifest, Kernel, Initramfs []byte }

// Digest is the SHA-256 of data, as statements name it.
func Digest(data []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(data)) }

// Assemble returns an unsigned UKI.
func Assemble(stub []byte, p Parts, cmdline string, enrolment map[string][]byte) ([]byte, Info, error) {
	const op = "make the unified kernel image"
	var info Info
	if err := json.Unmarshal(p.Manifest, &info); err != nil {
		return nil, info, errs.E(errs.Corrupt, op, "the manifest: %w", err)
	}
	info.Cmdline, info.Enrolment, info.InitramfsBytes = cmdline, enrolment, len(p.Initramfs)
	f, err := pe.NewFile(bytes.NewReader(stub))
	if err != nil {
		return nil, info, errs.E(errs.Corrupt, op, "%s: %w", StubFile, err)
	}
	info.Arch = arch.OfPE(f.Machine).Name
	if packed, notGzip := gzip.NewReader(bytes.NewReader(p.Kernel)); notGzip == nil { // of arm64
		if p.Kernel, err = io.ReadAll(io.LimitReader(packed, MaxBytes)); err != nil {
			return nil, info, errs.E(errs.Corrupt, op, "the kernel: %w", err)
		}
	}
	text, err := json.Marshal(info)
	if err != nil {
		return nil, info, err
	}
	info.ID = Digest(text)
	if text, err = json.Marshal(info); err != nil {
		return nil, info, err
	}
	// The kernel looks for a further archive at a multiple of four.
	initrd := bytes.NewBuffer(slices.Concat(p.Initramfs, make([]byte, -len(p.Initramfs)&3)))
	file := cpio.StaticRecord(text, cpio.Info{Name: infoFile, Mode: cpio.S_IFREG | 0o444, NLink: 1})
	if err := cpio.WriteRecords(cpio.Newc.Writer(initrd), []cpio.Record{file, cpio.TrailerRecord}); err != nil {
		return nil, info, err
	}
	program, err := appendSections(f, stub, []section{
		{".osrel", []byte("ID=runink\nPRETTY_NAME=Runink\nIMAGE_VERSION=" + info.Version + "\n")},
		{".cmdline", []byte(cmdline)},
		{".runink", text},
		{".inputs", p.Manifest},
		{".initrd", initrd.Bytes()},
		{".linux", p.Kernel}, // last, because a kernel may unpack itself in place
	})
	if err != nil {
		return nil, info, errs.E(errs.Corrupt, op, "%s: %w", StubFile, err)
	}
	return program, info, nil
}

// ArchOf names the architecture of an EFI program, or returns "" for anything else.
func ArchOf(program []byte) string {
	f, err := pe.NewFile(bytes.NewReader(program))
	if err != nil {
		return ""
	}
	return arch.OfPE(f.Machine).Name
}

// ReadInfo reads the Info of a UKI, and checks no signature. Errors: Corrupt.
func ReadInfo(program io.ReaderAt) (info Info, err error) {
	text, err := readSection(program, ".runink")
	if err == nil {
		err = json.Unmarshal(text, &info)
	}
	if err != nil {
		return Info{}, errs.E(errs.Corrupt, opRead, "%w", err).WithHint("copy it again, or sign it again")
	}
	return info, nil
}

// Booted returns the Info of the UKI that this machine booted, or nil if it booted something else.
func Booted() (*Info, error) {
	text, err := os.ReadFile("/" + infoFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	info := &Info{}
	return info, json.Unmarshal(text, info)
}
