package nodedisk

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"runtime"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/arch"
	"github.com/runink/runink/internal/node/nodecfg"
)

// Paths of the boot files on a boot medium, and in the first file system of a boot disk.
const (
	BootDir = "boot/runink"
	// GRUBDir holds the GRUB files that an installation writes to a boot disk. It exists on boot media. It also
	// exists on boot disks, because an installed node can serve as the install source for machines that it boots
	// over the network.
	GRUBDir  = BootDir + "/disk"
	ISOLabel = "RUNINK" // volume label of the CD file system
	MenuFile = "boot/grub/grub.cfg"

	SumsFile      = "SHA256SUMS" // in sha256sum(1) format, in both BootDir and GRUBDir
	VmlinuzFile   = "vmlinuz"
	InitramfsFile = "initramfs.cpio.zst"
	ManifestFile  = "manifest.json"

	SectorFile  = "boot.img"    // GRUB's boot sector, unmodified
	CoreFile    = "core.img"    // self-contained GRUB for BIOS machines
	ProgramFile = "bootx64.efi" // self-contained GRUB for UEFI machines
)

// EFIProgramOf returns the default boot loader path for the named architecture (UEFI specification, 3.5.1.1).
func EFIProgramOf(name string) string {
	return "EFI/BOOT/BOOT" + strings.ToUpper(arch.Named(name).EFI) + ".EFI"
}

// EFIProgram is the default boot loader path for this machine's architecture.
var EFIProgram = EFIProgramOf(runtime.GOARCH)

// GRUBPrefix is where both GRUB builds look for their menu: on the second partition of the disk that they were
// started from.
const GRUBPrefix = "(,gpt2)/boot/grub"

// maxMediumFileSize is the size limit, in bytes, for a file read from a boot medium.
const maxMediumFileSize = 128 << 20

// Boot holds the image and the boot loader to write to a boot disk.
type Boot struct {
	Version string            // image version
	Files   map[string][]byte // contents of BootDir, by file name
	Sector  []byte            // Sector, Core and Program are the GRUB files
	Core    []byte
	Program []byte
	signed  bool // Program is a UKI, and there is no GRUB
	arch    string
}

// ReadBoot reads the boot files from a medium and verifies all their digests. version is the required image version,
// or "" to accept any.
//
// Errors: NotFound if a file is missing, Corrupt for a digest mismatch, Conflict for a different image version.
func ReadBoot(medium fs.FS, version string) (Boot, error) {
	files, err := readVerified(medium, BootDir, InitramfsFile, ManifestFile, VmlinuzFile)
	if err != nil {
		return Boot{}, err
	}
	grub, err := readVerified(medium, GRUBDir, SectorFile, CoreFile, ProgramFile)
	if err != nil {
		return Boot{}, err
	}
	b := Boot{Files: files, Sector: grub[SectorFile], Core: grub[CoreFile], Program: grub[ProgramFile]}
	if b.Version, err = ManifestVersion(files[ManifestFile]); err != nil {
		return Boot{}, err
	}
	if version != "" && b.Version != version {
		return Boot{}, errs.E(errs.Conflict, "read boot medium", "the medium has image %s, but the running image is %s", b.Version, version).
			WithHint("remove all media except the one that the machine booted from")
	}
	return b, b.validateGRUB()
}

// ReadInstallFiles returns the files that an install needs in addition to the kernel and initramfs, keyed by path:
// the checksum files, the manifest and the GRUB files. It does not read or verify the kernel and initramfs. It
// returns the same errors as ReadBoot.
func ReadInstallFiles(medium fs.FS) (map[string][]byte, error) {
	parts := map[string][]byte{}
	for dir, names := range map[string][]string{BootDir: {ManifestFile}, GRUBDir: {SectorFile, CoreFile, ProgramFile}} {
		files, err := readVerified(medium, dir, names...)
		if err != nil {
			return nil, err
		}
		for name, data := range files {
			parts[dir+"/"+name] = data
		}
	}
	return parts, nil
}

// ManifestVersion returns the version of the image that a manifest describes.
func ManifestVersion(manifest []byte) (string, error) {
	var m struct {
		Version string `json:"version"`
	}
	if err := json.Unmarshal(manifest, &m); err != nil || m.Version == "" {
		return "", errs.E(errs.Corrupt, "read boot medium", "%s has no version (%w)", ManifestFile, errors.Join(err))
	}
	return m.Version, nil
}

// readVerified reads the named files in dir and verifies them against the directory's SumsFile. The result also
// contains the SumsFile.
func readVerified(medium fs.FS, dir string, names ...string) (map[string][]byte, error) {
	const op = "read boot medium"
	sums, err := readMediumFile(medium, path.Join(dir, SumsFile))
	if err != nil {
		return nil, err
	}
	want := map[string]string{}
	for line := range strings.Lines(string(sums)) {
		sum, name, _ := strings.Cut(strings.TrimSpace(line), "  ")
		want[name] = sum
	}
	files := map[string][]byte{SumsFile: sums}
	for _, n := range names {
		data, err := readMediumFile(medium, path.Join(dir, n))
		if err != nil {
			return nil, err
		}
		sum := sha256.Sum256(data)
		if got := hex.EncodeToString(sum[:]); got != want[n] {
			return nil, errs.E(errs.Corrupt, op, "%s/%s has sha256 %s, but %s lists %q", dir, n, got, SumsFile, want[n]).
				WithHint("the medium is damaged: write it again")
		}
		files[n] = data
	}
	return files, nil
}

func readMediumFile(medium fs.FS, name string) ([]byte, error) {
	const op = "read boot medium"
	info, err := fs.Stat(medium, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errs.E(errs.NotFound, op, "%s not found", name).WithHint("write the medium with this version's bin/runink-image")
	}
	if err != nil {
		return nil, errs.E(errs.Corrupt, op, "%w", err)
	}
	if info.Size() > maxMediumFileSize {
		return nil, errs.E(errs.Corrupt, op, "%s is %d bytes, over the limit of %d", name, info.Size(), maxMediumFileSize)
	}
	data, err := fs.ReadFile(medium, name)
	if err != nil {
		return nil, errs.E(errs.Corrupt, op, "%w", err).WithHint("the medium is damaged: write it again")
	}
	return data, nil
}

// validateGRUB checks that the GRUB files have the sizes and layout that biosSectors assumes.
func (b Boot) validateGRUB() error {
	if b.signed {
		return nil
	}
	if len(b.Sector) != Sector || len(b.Core) < 2*Sector || len(b.Core) > BIOSSectors*Sector {
		return errs.E(errs.Corrupt, "read GRUB", "invalid sizes: boot sector of %d bytes, core image of %d bytes", len(b.Sector), len(b.Core))
	}
	if got, want := int(binary.LittleEndian.Uint16(b.Core[0x1fc:])), (len(b.Core)-1)/Sector; got != want {
		return errs.E(errs.Corrupt, "read GRUB", "the block list has %d sectors, but the core image has %d", got, want)
	}
	return nil
}

// espFiles returns the files of the EFI system partition, by path.
func (b Boot) espFiles(cmdline string) map[string][]byte {
	if b.signed {
		return map[string][]byte{EFIProgramOf(b.arch): b.Program, KernelArgsFile: []byte(cmdline + "\n")}
	}
	files := map[string][]byte{EFIProgramOf(b.arch): b.Program, MenuFile: []byte(Menu(cmdline))}
	for name, data := range b.Files {
		files[BootDir+"/"+name] = data
	}
	for name, data := range b.grubFiles() {
		files[GRUBDir+"/"+name] = data
	}
	return files
}

// grubFiles returns the contents of GRUBDir by file name, including the SumsFile, in the form that ReadBoot expects.
func (b Boot) grubFiles() map[string][]byte {
	return withSums(map[string][]byte{SectorFile: b.Sector, CoreFile: b.Core, ProgramFile: b.Program})
}

// withSums adds a SumsFile to files.
func withSums(files map[string][]byte) map[string][]byte {
	var sums strings.Builder
	for name, content := range mapsx.Sorted(files) {
		sum := sha256.Sum256(content)
		sums.WriteString(hex.EncodeToString(sum[:]) + "  " + name + "\n")
	}
	files[SumsFile] = []byte(sums.String())
	return files
}

// biosSectors returns GRUB's boot sector, with a protective MBR for a disk of size bytes, and GRUB's core image.
// Both are patched with the core image's location, as grub-bios-setup does (see GRUB's include/grub/i386/pc/boot.h):
//
//   - Offset 0x5c of the boot sector holds the 64-bit number of the core image's first sector.
//   - Offset 0x66 holds a jump that trusts the drive number passed by the BIOS. It is replaced by two NOPs, because
//     some BIOSes pass a wrong number.
//   - Offset 0x1f4 of the core image holds the 64-bit number of its second sector. It is part of a block list whose
//     lengths grub-mkimage has filled in.
func (b Boot) biosSectors(size int64) (sector, core []byte) {
	const codeBytes = 440
	sector = make([]byte, Sector)
	if b.signed {
		copy(sector, "\xcd\x18") // int 18h: makes the BIOS try the next boot device
		writeProtectiveMBR(sector, size)
		return sector, make([]byte, Sector)
	}
	copy(sector, b.Sector[:codeBytes])
	binary.LittleEndian.PutUint64(sector[0x5c:], BIOSStart)
	sector[0x66], sector[0x67] = 0x90, 0x90
	writeProtectiveMBR(sector, size)
	core = make([]byte, (len(b.Core)+Sector-1)/Sector*Sector)
	copy(core, b.Core)
	binary.LittleEndian.PutUint64(core[0x1f4:], BIOSStart+1)
	return sector, core
}

// Menu returns a GRUB menu with one entry, which boots the image in BootDir. GRUB verifies the digests before it
// starts the kernel, so that an incompletely written medium does not boot a kernel without an init.
//
// On BIOS machines the menu also appears on the last serial port listed in cmdline. On UEFI machines it appears
// there only if the firmware is configured to use that port as a console.
func Menu(cmdline string) string { return buildMenu(cmdline, menuEntry("Runink", FirstSlot, cmdline)) }

// buildMenu returns a GRUB menu with the given entries. The first entry is the default.
func buildMenu(cmdline, entries string) string {
	serial := ""
	if ports := nodecfg.SerialConsoles(cmdline); len(ports) > 0 {
		port := ports[len(ports)-1]
		serial = fmt.Sprintf(`if [ "$grub_platform" = "pc" ]; then
  if serial --unit=%d --speed=%d; then
    terminal_input console serial
    terminal_output console serial
  fi
fi
`, port.Unit, port.Baud)
	}
	return `# Runink. "e" edits the entry's command line, Ctrl-X boots it.
set timeout=5
set default=0
` + serial + entries + `menuentry "Restart" {
  reboot
}
`
}

// menuEntry returns a GRUB menu entry that boots the image in slot.
func menuEntry(name, slot, cmdline string) string {
	dir := path.Join("/", slot, BootDir)
	return `menuentry "` + name + `" {
  linux ` + dir + `/` + VmlinuzFile + ` ` + cmdline + `
  echo "Runink: checking this medium"
  if hashsum --hash sha256 --prefix ` + dir + ` --check ` + dir + `/` + SumsFile + `; then
    initrd ` + dir + `/` + InitramfsFile + `
  else
    echo
    echo "Runink: THIS MEDIUM IS DAMAGED or incomplete; nothing was started."
    echo "Runink: write it again, and verify its digest against the original image."
    sleep 3600
    reboot
  fi
}
`
}
