//go:build cluster

package netboot

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/runink/runink/internal/node/nodedisk"
	"github.com/runink/runink/internal/trust/secureboot/signtest"
	"github.com/runink/runink/internal/trust/uki"
	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/tpmtest"
)

const (
	enrolledLine     = `the site's keys are enrolled`
	imageKeptLine    = `the disk boots this image from now on`
	installedLine    = `installed: the machine can now boot from this disk`
	accessDeniedLine = `Access Denied`
)

func verifiedLine(id string) string { return `signed image id=` + id + ` secure_boot=true` }

// A machine boots from a CD, enrols the site's keys alongside the vendor's, and installs itself. From then on it
// boots only signed images.
//
//test:covers image init internal/trust/efi internal/trust/uki internal/trust/secureboot internal/node/nodedisk
func TestSecureBoot(t *testing.T) {
	s := newSite(t)
	signed, id := s.sign(metalImage, "runink.enroll=yes")
	s.run("image", "verify", signed, "--image", metalImage)
	vendorKeysWithoutPK(t, s.file("vars"))
	disk := emptyDisk(t)
	s.boot("media", disk, qemu.Media{Bus: qemu.CD, Path: s.writeMedium("iso", signed, s.run("install", "n2", "--disk", "/dev/vda", "-q")...)})
	s.awaitLines(enrolledLine, verifiedLine(id), installedLine, vm.ReadyLine)
	s.boot("media", disk)
	s.awaitLines(verifiedLine(id), vm.ReadyLine)

	s.vm.PowerCut()
	f, err := os.OpenFile(disk.Path, os.O_RDWR, 0)
	signtest.Must(t, err)
	defer f.Close()
	const inInitramfs = nodedisk.ESPStart*nodedisk.Sector + 16<<20
	b := []byte{0}
	_, err = f.ReadAt(b, inInitramfs)
	signtest.Must(t, err)
	_, err = f.WriteAt([]byte{^b[0]}, inInitramfs)
	signtest.Must(t, err)
	// The firmware rejects the corrupted disk and the unsigned GRUB, and boots the ISO from a USB stick.
	s.boot("media", disk, virtio(s.writeMedium("disk", metalImage)), qemu.Media{Bus: qemu.USB, Path: s.writeMedium("iso", signed, "--node", "stick")})
	s.awaitLines(accessDeniedLine, accessDeniedLine, verifiedLine(id), `node name=stick `)
}

// vendorKeysWithoutPK writes an OVMF variable store that has Microsoft's certificates but no platform key, as after
// "delete PK" in the firmware menu.
func vendorKeysWithoutPK(t *testing.T, file string) {
	vars, err := os.ReadFile("/usr/share/OVMF/OVMF_VARS_4M.ms.fd")
	signtest.Must(t, err)
	// A variable's header ends with its GUID and is followed by its name.
	const header, state, deleted = 60, 2, 0x3c
	name := bytes.LastIndex(vars, []byte("\x2b\x8cP\x00K\x00\x00\x00")) + 2
	if name < header {
		t.Fatal("OVMF's variables have no PK")
	}
	vars[name-header+state] = deleted
	signtest.Must(t, os.WriteFile(file, vars, 0o600))
}

//test:covers init internal/trust/efi internal/trust/uki internal/trust/signer internal/node/nodedisk
func TestSecureBootUpgrade(t *testing.T) {
	s := newSite(t)
	signtest.Must(t, s.vm.Configure(func(c *qemu.MachineConfig) { c.SMBIOS = []string{"runink.enroll=only"} }))
	signed, oldID := s.sign(cloudImage)
	disk := virtio(s.writeMedium("disk", signed, s.run("token", "create", "-q", "--node", "n2", "--role", "worker")...))
	s.boot("media", disk)
	s.awaitLines(enrolledLine, verifiedLine(oldID), vm.ReadyLine)

	s.upgrade(cloudImage, "the image is not signed", nil)
	olderImage, _ := s.sign(withBuildTime(t, cloudImage, 1))
	s.upgrade(olderImage, "sign it with --replaces sha256:", nil)

	const rolledBack = "rolled back to its old release: the machine rebooted"
	nextImage, id := s.sign(cloudImage, "release=next")
	s.upgrade(nextImage, rolledBack, func() {
		s.awaitLines(`ending action=reboot`)
		s.boot("media", disk)
		s.awaitLines(verifiedLine(id), `this image is new`)
		s.boot("media", disk)
		s.awaitLines(verifiedLine(oldID))
	})
	s.upgrade(nextImage, "", func() {
		s.awaitLines(verifiedLine(id), imageKeptLine)
		s.boot("media", disk)
		s.awaitLines(verifiedLine(id)+` from=`+nodedisk.EFIProgram, vm.ReadyLine)
	})
	// This value conflicts with the one in SMBIOS, which stops the boot.
	badImage, _ := s.sign(cloudImage, "runink.enroll=yes")
	s.upgrade(badImage, rolledBack, func() { s.awaitLines(`FAILED phase "configuration"`, verifiedLine(id)) })
}

// An encrypted disk still unlocks after a firmware change that was announced with `node reseal`.
//
//test:covers init/encrypt.go internal/trust/diskkey internal/trust/tpm controlplane/services/diagnosis
func TestReseal(t *testing.T) {
	s := newSite(t)
	tpmtest.New(t, s.file("tpm"))
	signtest.Must(t, s.vm.Configure(func(c *qemu.MachineConfig) { c.TPM = s.file("tpm") }))
	signed, _ := s.sign(cloudImage, "runink.enroll=only")
	disk := virtio(s.writeMedium("disk", signed, s.run("token", "create", "-q", "--node", "n2", "--role", "worker")...))
	s.boot("media", disk)
	s.awaitLines(enrolledLine, `status disk: ready: encrypted`, vm.ReadyLine)

	s.run("node", "reseal", "n2")
	s.vm.PowerCut()
	vars, err := os.ReadFile(s.file("vars"))
	signtest.Must(t, err)
	signtest.Must(t, os.WriteFile(s.file("vars"), withOtherOwner(vars), 0o600))
	s.boot("media", disk)
	s.awaitLines(`the state disk is sealed again`, vm.ReadyLine)
}

// An upgrade revokes the image that it replaces. The encrypted disk still unlocks, and neither the cluster nor the
// firmware accepts the old image afterwards.
//
//test:covers init/revoke.go init/encrypt.go init/upgrade.go internal/trust/efi internal/trust/diskkey internal/trust/secureboot
func TestUpgradeRevokesTheOldImage(t *testing.T) {
	s := newSite(t)
	signtest.Must(t, os.WriteFile(s.file("vars"), enrolledKeys(t, s.file("keys")), 0o600))
	tpmtest.New(t, s.file("tpm"))
	signtest.Must(t, s.vm.Configure(func(c *qemu.MachineConfig) { c.TPM = s.file("tpm") }))
	oldImage, _ := s.sign(cloudImage)
	s.boot("media", virtio(s.writeMedium("disk", oldImage, s.run("token", "create", "-q", "--node", "n2", "--role", "worker")...)))
	s.awaitLines(`status disk: ready: encrypted`, vm.ReadyLine)

	s.run("node", "forbid", "--revoke", oldImage)
	s.run("image", "revoke", "--keys", s.file("keys"), oldImage)
	nextImage, id := s.sign(cloudImage)
	s.upgrade(nextImage, "", func() {
		s.awaitLines(verifiedLine(id)+` from=`+nodedisk.TrialProgram, imageKeptLine, `the firmware now rejects the revoked images`)
		s.awaitLines(verifiedLine(id), `the state disk is sealed again`, vm.ReadyLine)
	})
	s.upgrade(oldImage, "revoked", nil)
	s.boot("media", virtio(s.writeMedium("iso", oldImage, "--node", "old")))
	s.awaitLines(accessDeniedLine)
}

// withOtherOwner changes the owner GUID of each Runink key in an OVMF variable store. That GUID ends in "runink".
func withOtherOwner(vars []byte) []byte {
	return bytes.ReplaceAll(vars, []byte("\x9d\x41runink"), []byte("\x9d\x42runink"))
}

// withBuildTime copies an image and changes the build time in its manifest.
func withBuildTime(t *testing.T, image string, seconds int64) string {
	parts, err := nodedisk.ReadImageParts(os.DirFS(image))
	signtest.Must(t, err)
	parts.Manifest = regexp.MustCompile(`"build_time": \d+`).ReplaceAll(parts.Manifest, fmt.Append(nil, `"build_time": `, seconds))
	dir, files := t.TempDir(), nodedisk.ImageFiles(parts)
	files[uki.StubFile], err = os.ReadFile(filepath.Join(image, uki.StubFile))
	signtest.Must(t, err)
	for name, data := range files {
		signtest.Must(t, os.WriteFile(filepath.Join(dir, name), data, 0o644))
	}
	return dir
}

// A machine boots a signed image from the network, and reads its name and token from a config disk.
//
//test:covers init internal/node/netboot internal/trust/uki internal/trust/secureboot internal/node/nodedisk
func TestSecureBootFromTheNetwork(t *testing.T) {
	s := newSite(t)
	signed, id := s.sign(cloudImage, "--ipxe", "/usr/lib/ipxe", "runink.enroll=only", "runink.boothost="+hostAddress)
	startHost(t, s.Cluster.Cluster, nil, s.CLI.Bin, "netboot", "--listen", hostAddress, "--image", signed)
	config := func(node string) qemu.Media {
		return virtio(s.writeMedium("config", signed, s.run("install", node, "--disk", "/dev/vda", "-q")...))
	}

	// A node that was installed with GRUB migrates to Secure Boot and keeps its state.
	disk := virtio(s.writeMedium("disk", metalImage, append([]string{"--node", "n2"}, s.workerArgs...)...))
	s.boot("pxe", disk, config("n2"))
	s.awaitLines(enrolledLine, verifiedLine(id), `already installed`, vm.ReadyLine)
	s.upgrade(signed, "", func() { s.awaitLines(verifiedLine(id)+` from=`+nodedisk.TrialProgram, imageKeptLine) })
	s.boot("media", disk)
	s.awaitLines(verifiedLine(id), vm.ReadyLine)

	disk = emptyDisk(t)
	s.boot("http", disk, config("n3"))
	s.awaitLines(verifiedLine(id), installedLine, vm.ReadyLine)
	s.boot("media", disk)
	s.awaitLines(verifiedLine(id), `node name=n3 `, vm.ReadyLine)
}

//test:covers init internal/trust/diskkey internal/node/nodedisk
func TestInstalledNodeEncrypts(t *testing.T) {
	s := newSite(t)
	signed, _ := s.sign(cloudImage, "runink.enroll=only")
	installer := func(extraArgs ...string) qemu.Media {
		return virtio(s.writeMedium("iso", signed, append(s.run("install", "n2", "--disk", "/dev/vdb", "-q"), extraArgs...)...))
	}
	disk := emptyDisk(t)
	s.boot("media", installer(), disk)
	s.awaitLines(installedLine, vm.ReadyLine)

	s.vm.PowerCut()
	tpmtest.New(t, s.file("tpm"))
	signtest.Must(t, s.vm.Configure(func(c *qemu.MachineConfig) { c.TPM = s.file("tpm") }))
	s.boot("media", disk)
	s.awaitLines(`the disk was formatted without encryption`, vm.ReadyLine)

	wiper := installer(regexp.MustCompile(`runink.wipe=\S+`).FindString(strings.Join(s.run("node", "get", "n2"), " ")))
	s.boot("media", wiper, disk)
	s.awaitLines(`overwriting the former state`)
	s.boot("media", wiper, disk) // cuts the power during the wipe
	s.awaitLines(`status disk: ready: encrypted`, vm.ReadyLine)
	s.boot("media", disk)
	s.awaitLines(`status disk: ready: encrypted`, vm.ReadyLine)
}
