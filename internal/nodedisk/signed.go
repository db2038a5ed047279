package nodedisk

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"path"
	"strings"

	"github.com/google/uuid"

	"github.com/runink/runink/internal/efi"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/uki"
)

// A disk with a signed image has that UKI as its EFIProgram, so it boots without an entry in the firmware's boot order,
// which firmware updates and management controllers rewrite.
const (
	// TrialProgram is the UKI of an upgrade until it is kept.
	TrialProgram = "EFI/BOOT/TRIAL.EFI"
	// WordsFile has the words of this machine alone, which are not signed. A signed ISO has it too.
	WordsFile = "RUNINK.CFG"
)

// SignedBoot is the Boot of a disk that only UEFI starts.
func SignedBoot(img *uki.Image) Boot {
	return Boot{Version: img.Version, Program: img.Program, signed: true, arch: img.Arch}
}

// ReadImageParts reads the folder of an unsigned image, and checks its digests.
func ReadImageParts(dir fs.FS) (uki.Parts, error) {
	files, err := readSums(dir, ".", ManifestFile, VmlinuzFile, InitramfsFile)
	return uki.Parts{Manifest: files[ManifestFile], Kernel: files[VmlinuzFile], Initramfs: files[InitramfsFile]}, err
}

// ImageFiles is the inverse of ReadImageParts.
func ImageFiles(p uki.Parts) map[string][]byte {
	return withSums(map[string][]byte{ManifestFile: p.Manifest, VmlinuzFile: p.Kernel, InitramfsFile: p.Initramfs})
}

// FindESP returns the EFI system partition of a boot disk of size bytes, and its UUID. Errors: Corrupt, NotFound.
func FindESP(dev io.ReaderAt, size int64) (efi.Partition, uuid.UUID, error) {
	t, err := readTable(dev, size, headerAt)
	if err != nil {
		return efi.Partition{}, uuid.Nil, err
	}
	for i := range entries {
		if p, ok := t.get(i); ok && p.name == ESPName {
			return efi.Partition{Number: uint32(i + 1), First: p.first, Sectors: p.last - p.first + 1, GUID: [16]byte(mixed(p.id))}, p.id, nil
		}
	}
	return efi.Partition{}, uuid.Nil, errs.E(errs.NotFound, "read the partition table", "it has no %s", ESPName)
}

// ESP is the EFI system partition of a boot disk, not mounted. Each method may be cut off between any two sectors.
type ESP struct{ fat *fat }

// OpenESP reads the partition on dev.
func OpenESP(dev Disk) (ESP, error) {
	f, err := openFAT(dev)
	return ESP{f}, err
}

// Signed returns the signed image that the disk boots, or nil if it boots another program, such as GRUB.
func (e ESP) Signed() (*uki.Info, error) {
	const beforeInitramfs = 1 << 20
	head, err := e.fat.read(EFIProgram, beforeInitramfs)
	if err != nil {
		return nil, err
	}
	if info, err := uki.ReadInfo(bytes.NewReader(head)); err == nil {
		return &info, nil
	}
	return nil, nil
}

// Words returns the words in WordsFile.
func (e ESP) Words() ([]string, error) {
	text, err := e.fat.read(WordsFile, nodecfg.MaxCommandLine)
	return nodecfg.Source{Text: string(text)}.Words(), err
}

// DropGRUB prepares a disk with GRUB for signed images: words take the place of its menu and its images.
func (e ESP) DropGRUB(words []string) error {
	return firstError(
		func() error { return e.fat.put(WordsFile, []byte(strings.Join(words, " ")+"\n")) },
		func() error { return e.fat.remove(path.Dir(BootDir)) },
		func() error { return e.fat.remove(NextSlot) },
	)
}

// WriteTrial writes a UKI as TrialProgram.
func (e ESP) WriteTrial(program []byte) error {
	if err := e.fat.remove(TrialProgram); err != nil { // there is no room for three
		return err
	}
	return e.fat.put(TrialProgram, program)
}

// KeepTrial makes TrialProgram the program that the disk boots, unless that was done.
func (e ESP) KeepTrial() error {
	trial, err := e.fat.find(TrialProgram)
	if errors.Is(err, errs.NotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	return firstError(
		func() error { return e.fat.link(EFIProgram, trial.dirent) },
		func() error { return e.fat.remove(TrialProgram) },
		e.fat.collect,
		e.fat.writeTables,
	)
}
