//go:build cluster

package media

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/image"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodedisk"
	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/e2e/topology"
	"github.com/runink/runink/tools/testcluster/vm"
)

// root is the repository root.
var root = filepath.Join("..", "..", "..")

// guest is the machine that boots from media.
const guest = "n2"

// shared is a cluster in which n1 is Ready and the guest is powered off.
var shared = topology.Shared{
	Name: "media",
	Config: vm.Config{
		Bin: filepath.Join(root, "bin", "runink"), Image: filepath.Join(root, "build", "image"),
		Nodes: 1, Spare: 1,
	},
	RequiredFiles: []string{imageTool, filepath.Join(root, "build", "image", image.VmlinuzFile), filepath.Join(metal, image.VmlinuzFile)},
}

func TestMain(m *testing.M) { shared.Main(m) }

// metal is the directory of the metal image.
var metal = filepath.Join(root, "build", "metal")

// imageTool is the binary that writes boot media.
var imageTool = filepath.Join(root, "bin", "runink-image")

// runInRepo runs a program in the repository root, as a user would to write boot media.
func runInRepo(ctx context.Context, t *testing.T, program string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", program, err, out)
	}
}

// argsToFlags converts kernel arguments to flags for bin/runink-image, such as "--node", "n2".
func argsToFlags(args []string) []string {
	var list []string
	for _, w := range args {
		key, value, _ := strings.Cut(strings.TrimPrefix(w, nodecfg.Prefix), "=")
		list = append(list, "--"+key, value)
	}
	return list
}

// buildBlankISO builds an ISO whose boot menu has no node configuration.
func buildBlankISO(ctx context.Context, t *testing.T) string {
	t.Helper()
	iso := filepath.Join(t.TempDir(), "runink.iso")
	if err := image.BuildISO(ctx, image.MediaOptions{Image: metal, Out: iso}); err != nil {
		t.Fatal(err)
	}
	return iso
}

// testContext returns a context with the default test timeout, scaled for emulation.
func testContext(t *testing.T, c *vm.Cluster) context.Context {
	t.Helper()
	return topology.Context(t, c, 5*time.Minute)
}

// joinArgs creates a join token for the guest and returns the guest's kernel arguments.
func joinArgs(ctx context.Context, t *testing.T, c *vm.Cluster) []string {
	t.Helper()
	line, err := c.Run(ctx, "token", "create", "-q", "--node", guest, "--role", "worker")
	if err != nil {
		t.Fatal(err)
	}
	return strings.Fields(line)
}

// powerOn clears the guest's configuration, calls configure to set a new one, and boots the guest. The guest is
// powered off when the test ends.
func powerOn(ctx context.Context, t *testing.T, c *vm.Cluster, configure func(*qemu.MachineConfig)) qemu.Mark {
	t.Helper()
	m := c.Machine(guest)
	err := m.Configure(func(cfg *qemu.MachineConfig) {
		cfg.Kernel, cfg.Initrd, cfg.Cmdline, cfg.Disks, cfg.SMBIOS, cfg.FwCfg, cfg.Devices = "", "", "", nil, nil, nil, nil
		cfg.NIC = "e1000e" // a NIC for which the cloud image has no driver
		configure(cfg)
	})
	if err != nil {
		t.Fatal(err)
	}
	mark, err := m.PowerOn(ctx)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.PowerCut)
	return mark
}

// awaitLine waits for a matching line on the guest's console. It fails the test if the boot fails first.
func awaitLine(ctx context.Context, t *testing.T, c *vm.Cluster, mark qemu.Mark, pattern string) {
	t.Helper()
	if _, err := c.AwaitLineUnless(ctx, guest, mark, pattern, `^runink: FAILED .*`); err != nil {
		t.Fatal(err)
	}
}

// awaitReady waits until the guest is a ready worker.
func awaitReady(ctx context.Context, t *testing.T, c *vm.Cluster, mark qemu.Mark) {
	t.Helper()
	if err := c.AwaitReady(ctx, guest, mark); err != nil {
		t.Fatal(err)
	}
}

// removeGuest powers off the guest and removes it from the cluster, so that the next test can join it again.
func removeGuest(ctx context.Context, t *testing.T, c *vm.Cluster) {
	t.Helper()
	c.Machine(guest).PowerCut()
	if _, err := c.Run(ctx, "node", "remove", guest); err != nil {
		t.Fatal(err)
	}
}

// An ISO boots with UEFI, both as a CD and as a disk. TestInstall and TestEditedMenu cover BIOS. Each case passes a
// new token to the node through a different channel; in this test the boot menu has no node configuration.
//
//test:covers image init internal/node/nodecfg tools/image
func TestISO(t *testing.T) {
	for _, tt := range []struct {
		name      string
		bus       qemu.Bus
		configure func(ctx context.Context, t *testing.T, args []string, cfg *qemu.MachineConfig) // passes the kernel arguments to the machine
		wantLine  string
	}{
		{
			"CD configured by fw_cfg", qemu.CD,
			func(_ context.Context, _ *testing.T, args []string, cfg *qemu.MachineConfig) {
				cfg.FwCfg = map[string]string{nodecfg.FwCfgName: strings.Join(args, "\n") + "\n"}
			},
			` from="kernel command line, fw_cfg opt/org\.runink/config"$`,
		},
		{
			"USB stick configured by a config disk on a second stick", qemu.USB,
			func(ctx context.Context, t *testing.T, args []string, cfg *qemu.MachineConfig) {
				disk := filepath.Join(t.TempDir(), "cfg.img")
				runInRepo(ctx, t, "bin/runink-image", append([]string{"config", "-out", disk}, args...)...)
				cfg.Media = append(cfg.Media, qemu.Media{Bus: qemu.USB, Path: disk})
				// The time scale determines how long the node waits for the config disk, so it cannot be passed on
				// that disk.
				cfg.SMBIOS = []string{fmt.Sprintf("runink.timescale=%g", shared.Cluster(t).Accel.TimeScale)}
			},
			` from="kernel command line, SMBIOS, config disk /dev/sd[ab]"$`,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := shared.Cluster(t)
			ctx := testContext(t, c)
			nodeArgs := joinArgs(ctx, t, c)
			mark := powerOn(ctx, t, c, func(cfg *qemu.MachineConfig) {
				cfg.Firmware, cfg.Media = qemu.UEFI, []qemu.Media{{Bus: tt.bus, Path: buildBlankISO(ctx, t)}}
				tt.configure(ctx, t, nodeArgs, cfg)
			})
			awaitLine(ctx, t, c, mark, tt.wantLine)
			awaitReady(ctx, t, c, mark)
			removeGuest(ctx, t, c)
		})
	}
}

// A disk image boots with BIOS and with UEFI. The node's identity is kept on the state partition, so the second boot
// needs no token. The disk is enlarged before each boot. On the first boot, the partition grows before it is
// formatted. On the second boot, both the partition and its file system grow. Finally, the node is upgraded.
//
//test:covers image init internal/node/nodecfg tools/image internal/node/nodedisk internal/node/release cmd/runink/nodecmd
//test:covers cmd/runink/node_upgrade.go cmd/runink/admin/upgrade
func TestDisk(t *testing.T) {
	c := shared.Cluster(t)
	ctx := topology.Context(t, c, 12*time.Minute) // the guest boots five times
	disk := filepath.Join(t.TempDir(), "disk.img")
	runInRepo(ctx, t, "make", "-o", "metal", "disk", "WORDS=-out "+disk+" -state-size 256 "+strings.Join(joinArgs(ctx, t, c), " "))
	for _, tt := range []struct {
		firmware qemu.Firmware
		size     int64
		wantLine string
	}{
		{qemu.BIOS, 1 << 30, `^runink: formatting the state disk name=/dev/sda3 bytes=869269504$`},
		{qemu.UEFI, 3 << 30, `^runink: the state file system has grown name=/dev/sda3 from=\d+ to=3016753152$`},
	} {
		if err := os.Truncate(disk, tt.size); err != nil {
			t.Fatal(err)
		}
		mark := powerOn(ctx, t, c, func(cfg *qemu.MachineConfig) {
			cfg.Firmware, cfg.Media = tt.firmware, []qemu.Media{{Bus: qemu.SATA, Path: disk}}
		})
		awaitLine(ctx, t, c, mark, `^runink: the state partition has grown to the end of its disk name=/dev/sda3$`)
		awaitLine(ctx, t, c, mark, tt.wantLine)
		awaitLine(ctx, t, c, mark, `^runink: booted node=n2 role=worker state=/dev/sda3$`)
		awaitReady(ctx, t, c, mark)
		if tt.firmware == qemu.UEFI {
			t.Run("image upgrade", func(t *testing.T) { testUpgrade(ctx, t, c) })
		}
		shutDown(ctx, t, c)
	}
	checkStatePartition(ctx, t, disk)
	removeGuest(ctx, t, c)
}

// shutDown shuts the guest down cleanly, so that its latest writes reach the disk.
func shutDown(ctx context.Context, t *testing.T, c *vm.Cluster) {
	t.Helper()
	if err := c.Machine(guest).PowerButton(ctx); err != nil {
		t.Fatal(err)
	}
	if err := c.Machine(guest).Wait(ctx); err != nil {
		t.Fatal(err)
	}
}

// diskContains reports whether text occurs anywhere in a disk image.
func diskContains(t *testing.T, disk, text string) bool {
	t.Helper()
	f, err := os.Open(disk)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	buf := make([]byte, 1<<20+len(text)) // chunks overlap, so that a match can span a boundary
	for offset := int64(0); ; offset += 1 << 20 {
		n, err := f.ReadAt(buf, offset)
		if bytes.Contains(buf[:n], []byte(text)) {
			return true
		}
		if errors.Is(err, io.EOF) {
			return false
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// checkStatePartition runs e2fsck on the disk's state partition.
func checkStatePartition(ctx context.Context, t *testing.T, disk string) {
	t.Helper()
	partition := fmt.Sprintf("%s?offset=%d", disk, nodedisk.StateStart*nodedisk.Sector)
	if out, err := exec.CommandContext(ctx, "e2fsck", "-fn", partition).CombinedOutput(); err != nil {
		t.Errorf("e2fsck: %v\n%s", err, out)
	}
}

// A machine boots with BIOS from a CD whose menu holds the kernel arguments from `runink install`, as written by
// bin/runink-image. It reports a missing driver, installs itself on its empty disk, and continues as a node with its
// state on that disk. Without the CD, it then boots with UEFI as the same node. The token must not be on the disk.
//
//test:covers image init internal/node/nodecfg tools/image internal/node/nodedisk
func TestInstall(t *testing.T) {
	c := shared.Cluster(t)
	ctx := testContext(t, c)
	dir := t.TempDir()
	iso, disk := filepath.Join(dir, "runink.iso"), filepath.Join(dir, "disk.img")
	out, err := c.Run(ctx, "install", guest, "--disk", "/dev/sda", "-q")
	if err != nil {
		t.Fatal(err)
	}
	line := strings.Fields(out)
	runInRepo(ctx, t, "bin/runink-image", append([]string{"iso", "-out", iso}, argsToFlags(line)...)...)
	f, err := os.Create(disk)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Truncate(1<<30), f.Close()); err != nil {
		t.Fatal(err)
	}
	cd, ownDisk := qemu.Media{Bus: qemu.CD, Path: iso}, qemu.Media{Bus: qemu.SATA, Path: disk}
	mark := powerOn(ctx, t, c, func(cfg *qemu.MachineConfig) {
		cfg.Firmware, cfg.Media = qemu.BIOS, []qemu.Media{cd, ownDisk}
		// Add a network switch device for which the kernel has no driver.
		cfg.Devices = []string{"rocker"}
	})
	awaitLine(ctx, t, c, mark, `^runink: WARN the image has no driver for the network card at 0000:\S+ \(pci:v00001B36d00000006`)
	awaitLine(ctx, t, c, mark, `^runink: installed: the machine can now boot from this disk disk=/dev/sda$`)
	awaitLine(ctx, t, c, mark, `^runink: booted node=n2 role=worker state=/dev/sda3$`)
	awaitReady(ctx, t, c, mark)
	key := nodeKey(ctx, t, c)
	shutDown(ctx, t, c)

	token := ""
	for _, w := range line {
		if v, ok := strings.CutPrefix(w, "runink.token="); ok {
			token = v
		}
	}
	if token == "" || diskContains(t, disk, token) {
		t.Errorf("the token %q is empty or was found on the disk", token)
	}
	if !diskContains(t, disk, "runink.node="+guest) {
		t.Error("the kernel argument runink.node was not found on the disk")
	}
	mark = powerOn(ctx, t, c, func(cfg *qemu.MachineConfig) { cfg.Firmware, cfg.Media = qemu.UEFI, []qemu.Media{ownDisk} })
	awaitLine(ctx, t, c, mark, `^runink: booted node=n2 role=worker state=/dev/sda3$`)
	awaitReady(ctx, t, c, mark)
	if keyAfterReboot := nodeKey(ctx, t, c); keyAfterReboot != key {
		t.Errorf("the node key changed from %s to %s", key, keyAfterReboot)
	}
	shutDown(ctx, t, c)
	checkStatePartition(ctx, t, disk)
	removeGuest(ctx, t, c)
}

// A machine boots as it would from the network, and installs itself from an archive that is appended to its
// initramfs. Its disk is wiped, because runink.wipe specifies the disk's serial number.
//
//test:covers image init internal/node/nodecfg internal/node/nodedisk
func TestInstallFromArchive(t *testing.T) {
	c := shared.Cluster(t)
	ctx := testContext(t, c)
	dir := t.TempDir()
	archive, initrd, disk := filepath.Join(dir, "install.cpio"), filepath.Join(dir, "initrd"), filepath.Join(dir, "disk.img")
	if err := image.BuildInstallArchive(ctx, image.MediaOptions{Image: metal, Out: archive}); err != nil {
		t.Fatal(err)
	}
	var combinedInitrd []byte
	for _, f := range []string{filepath.Join(metal, image.InitramfsFile), archive} {
		data, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		combinedInitrd = append(combinedInitrd, make([]byte, -len(combinedInitrd)&3)...) // pad to four bytes, as boot loaders do
		combinedInitrd = append(combinedInitrd, data...)
	}
	err := errors.Join(os.WriteFile(initrd, combinedInitrd, 0o600), os.WriteFile(disk, []byte("an older system"), 0o600), os.Truncate(disk, 1<<30))
	if err != nil {
		t.Fatal(err)
	}
	// Installation needs no token, and this node does not join the cluster.
	line := fmt.Sprintf("runink.cluster=demo runink.node=%s runink.role=worker runink.ca=sha256:%064d runink.join=10.77.0.11:7460 runink.timescale=%g", guest, 0, c.Accel.TimeScale)
	mark := powerOn(ctx, t, c, func(cfg *qemu.MachineConfig) {
		cfg.Firmware, cfg.Media = "", []qemu.Media{{Bus: qemu.SATA, Path: disk}}
		cfg.Kernel, cfg.Initrd = filepath.Join(metal, image.VmlinuzFile), initrd
		cfg.Cmdline = line + " runink.install=path:/dev/sda runink.wipe=serial:QM00001"
	})
	awaitLine(ctx, t, c, mark, `^runink: installed: the machine can now boot from this disk disk=/dev/sda$`)
	awaitLine(ctx, t, c, mark, `^runink: booted node=n2 role=worker state=/dev/sda3$`)
}

// nodeKey returns the fingerprint of the guest's key, as recorded by the cluster.
func nodeKey(ctx context.Context, t *testing.T, c *vm.Cluster) string {
	t.Helper()
	out, err := c.Run(ctx, "node", "get", guest, "-o", "json")
	if err != nil {
		t.Fatal(err)
	}
	var n struct {
		Fingerprint string `json:"fingerprint"`
	}
	if err := json.Unmarshal([]byte(out), &n); err != nil || n.Fingerprint == "" {
		t.Fatalf("no key in %s: %v", out, err)
	}
	return n.Fingerprint
}

// An ISO built by make boots as a disk with BIOS. The test adds a kernel argument by editing the menu entry over the
// serial console.
//
//test:covers image init internal/node/nodecfg tools/image Makefile
func TestEditedMenu(t *testing.T) {
	c := shared.Cluster(t)
	ctx := testContext(t, c)
	iso := filepath.Join(t.TempDir(), "runink.iso")
	// "-o metal" prevents a rebuild of the image, which the other tests also boot.
	runInRepo(ctx, t, "make", "-o", "metal", "iso", "WORDS=-out "+iso+" "+strings.Join(joinArgs(ctx, t, c), " "))
	mark := powerOn(ctx, t, c, func(cfg *qemu.MachineConfig) {
		cfg.Firmware, cfg.Media = qemu.BIOS, []qemu.Media{{Bus: qemu.SATA, Path: iso}}
	})
	awaitLine(ctx, t, c, mark, `GNU GRUB`)
	const down, end, boot = "\x0e", "\x05", "\x18" // Ctrl-N, Ctrl-E, Ctrl-X
	// Skip the editor's first two lines: "setparams" and a blank line.
	if err := c.Machine(guest).Type("e" + down + down + end + " runink.state=none" + boot); err != nil {
		t.Fatal(err)
	}
	awaitLine(ctx, t, c, mark, `^runink: node name=n2 cluster=demo role=worker .* from="kernel command line"$`)
	awaitLine(ctx, t, c, mark, `^runink: WARN state is in memory: .* why="?runink\.state=none"?$`)
	awaitReady(ctx, t, c, mark)
	removeGuest(ctx, t, c)
}

// If a boot medium is truncated or corrupted, the machine prints an error and does not boot.
//
//test:covers image tools/image
func TestDamagedMedium(t *testing.T) {
	c := shared.Cluster(t)
	ctx := testContext(t, c)
	iso := buildBlankISO(ctx, t)
	intact, err := os.ReadFile(iso)
	if err != nil {
		t.Fatal(err)
	}
	initramfs, err := os.ReadFile(filepath.Join(metal, image.InitramfsFile))
	if err != nil {
		t.Fatal(err)
	}
	flipped := bytes.Clone(intact)
	flipped[bytes.Index(intact, initramfs[:4096])+len(initramfs)/2] ^= 1
	for _, tt := range []struct {
		name     string
		firmware qemu.Firmware
		data     []byte
	}{
		{"truncated", qemu.BIOS, intact[:len(intact)/2]},
		{"one bit", qemu.BIOS, flipped},
		{"one bit, UEFI", qemu.UEFI, flipped},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if err := os.WriteFile(iso, tt.data, 0o644); err != nil {
				t.Fatal(err)
			}
			mark := powerOn(ctx, t, c, func(cfg *qemu.MachineConfig) {
				cfg.Firmware, cfg.Media = tt.firmware, []qemu.Media{{Bus: qemu.CD, Path: iso}}
			})
			defer c.Machine(guest).PowerCut()
			awaitLine(ctx, t, c, mark, `Runink: THIS MEDIUM IS DAMAGED or incomplete; nothing was started\.`)
		})
	}
}
