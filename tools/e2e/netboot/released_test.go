//go:build cluster

package netboot

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/diskfs/go-diskfs/filesystem/ext4"

	"github.com/runink/runink/image"
	"github.com/runink/runink/internal/node/nodedisk"
	"github.com/runink/runink/internal/trust/diskkey"
	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/tpmtest"
)

// The current image boots on the encrypted state disk of each release, with the TPM and firmware state of the
// machine that wrote it. The node must become ready without operator action, which is possible only if it loads the
// cluster from the disk.
//
//test:covers init internal/trust/diskkey internal/node/devmapper internal/trust/tpm tools/released
func TestEncryptedDisksOfReleases(t *testing.T) {
	if archive := os.Getenv(released.EnvArchive); archive != "" {
		writeEncryptedDisk(t, archive)
		return
	}
	for _, commit := range released.SinceEncryption() {
		t.Run(commit, func(t *testing.T) {
			r := newMachines(t)
			r.must(os.CopyFS(r.dir, os.DirFS(released.UnpackEncrypted(t, commit))))
			r.bootSigned(cloudImage)
			r.awaitLine("n1", `status disk: ready: encrypted`)
			r.awaitReady("n1")
		})
	}
}

// signImage signs an image with the keys and kernel arguments in r's directory. It writes the signed image to the
// directory NAME, and an ISO to NAME.iso.
func (r *trustedRack) signImage(unsigned, name string) {
	unsigned, err := filepath.Abs(unsigned)
	r.must(err)
	r.expect("", "image sign --keys %s --image %s --out %s %s", released.SiteKeys, unsigned, name, r.read(released.Cmdline))
	r.must(image.BuildISO(r.ctx, image.MediaOptions{Image: r.file(name), Out: r.file(name + ".iso")}))
}

func (r *trustedRack) bootSigned(unsigned string) {
	r.signImage(unsigned, "n1")
	r.configureSecureBoot("n1", func(m *qemu.MachineConfig) {
		m.CPUs, m.Media, m.Vars, m.TPM = 1, []qemu.Media{virtio(r.file("n1.iso"))}, r.file(released.Firmware), r.file(released.TPM)
		m.Disks[0].Path, m.Disks[0].Bytes = r.file(released.Disk), releasedBytes
	})
	r.boot("n1")
}

const releasedBytes = 256 << 20

// writeEncryptedDisk boots a release's image to create an encrypted disk, bootstraps a cluster on it, and writes the
// result to archive.
func writeEncryptedDisk(t *testing.T, archive string) {
	r := newMachines(t)
	pins, err := r.Init(r.ctx, 3)
	r.must(err)
	r.expect("", "image keys %s", released.SiteKeys)
	r.write(released.Cmdline, fmt.Appendf(nil,
		"mitigations=off runink.cluster=%s runink.node=n1 runink.role=control+worker runink.timescale=3 runink.enroll=only runink.ca=%s runink.operator=%s",
		vm.ClusterName, pins.CA, pins.Operator))
	tpmtest.New(t, r.file(released.TPM))
	r.bootSigned(os.Getenv(released.EnvImage))
	r.awaitLine("n1", `status disk: ready: encrypted`)
	r.must(r.Bootstrap(r.ctx, r.awaitLine("n1", vm.FingerprintLine)[1]))
	r.awaitReady("n1")
	r.awaitLine("n1", `the operator can recover the state disk`)
	r.shutDown("n1")
	r.dropJournal()
	r.must(released.Pack(r.ctx, archive, r.dir, released.EncryptedFiles()...))
}

// dropJournal zeroes the ciphertext of the disk's empty journal, which would otherwise make up most of the archive.
// It locates the journal by formatting an unencrypted file system of the same size.
func (r *trustedRack) dropJournal() {
	const block = 4096
	plain, err := os.Create(r.file("plain"))
	r.must(err)
	defer plain.Close()
	r.must(plain.Truncate(releasedBytes - diskkey.DataOffset))
	r.must(nodedisk.MakeExt4(plain, releasedBytes-diskkey.DataOffset, ext4.Params{SectorsPerBlock: block / nodedisk.Sector}))
	out, err := exec.CommandContext(r.ctx, "/usr/sbin/debugfs", "-R", "blocks <8>", plain.Name()).Output()
	r.must(err)
	disk := r.read(released.Disk)
	for _, text := range strings.Fields(string(out))[1:] { // The first block is the journal's superblock.
		n, err := strconv.Atoi(text)
		r.must(err)
		clear(disk[diskkey.DataOffset+n*block:][:block])
	}
	r.write(released.Disk, disk)
}

// A node with an encrypted disk boots an image that revokes another image. The node updates the firmware's dbx and
// can still unlock its disk. The firmware then refuses to boot the revoked image.
//
//test:covers init/revoke.go init/encrypt.go internal/trust/efi internal/trust/diskkey internal/trust/secureboot
func TestRevokeAnImage(t *testing.T) {
	r := newMachines(t)
	r.must(os.CopyFS(r.dir, os.DirFS(released.UnpackEncrypted(t, released.Newest()))))
	r.signImage(cloudImage, "old")
	r.expect("revoked", "image revoke --keys %s old", released.SiteKeys)
	r.bootSigned(cloudImage)
	r.awaitLine("n1", `status disk: ready: encrypted`)
	r.awaitLine("n1", `the firmware now rejects the revoked images`)
	r.awaitLine("n1", `the state disk is sealed again`)
	r.awaitReady("n1")

	r.Machine("n1").PowerCut()
	r.configureSecureBoot("n1", func(m *qemu.MachineConfig) {
		m.Media, m.Vars, m.TPM = []qemu.Media{virtio(r.file("old.iso"))}, r.file(released.Firmware), ""
	})
	r.boot("n1")
	r.awaitLine("n1", accessDeniedLine)
}
