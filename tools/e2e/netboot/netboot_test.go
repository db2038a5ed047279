//go:build cluster

package netboot

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/runink/runink/image"
	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/e2e/topology"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/wait"
)

// root is the repository root.
var root = filepath.Join("..", "..", "..")

// tokenReuser is the machine that reuses another machine's token. n2 and n3 boot from the network.
const tokenReuser = "n4"

func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == hostCommand {
		os.Exit(hostMain(os.Args[2:]))
	}
	os.Exit(m.Run())
}

// startCluster starts n1 with its own netboot service. The other machines stay powered off.
func startCluster(t *testing.T) *vm.Cluster {
	t.Helper()
	bin, err := filepath.Abs(filepath.Join(root, "bin", "runink"))
	if err != nil {
		t.Fatal(err)
	}
	img := filepath.Join(root, "build", "image")
	metal := filepath.Join(root, "build", "metal")
	for _, f := range []string{bin, filepath.Join(img, image.VmlinuzFile), filepath.Join(metal, image.VmlinuzFile)} {
		if _, err := os.Stat(f); err != nil {
			t.Fatalf("%v: run `make image metal` first", err)
		}
	}
	c := testcluster.Start(t, vm.New, vm.Config{
		Dir: t.TempDir(), Bin: bin, Image: img, Nodes: 1, Spare: 3,
		KernelArgs: func(string, float64) string { return "runink.state=part:runink-state runink.netboot=" + controlAddress },
		Progress:   topology.Progress(),
	})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	attachBootDisk(ctx, t, c, metal)
	for _, name := range []string{"n2", "n3", tokenReuser} {
		c.Port(name).SetFilter(blockNetbootFrom(controlAddress))
	}
	if err := c.Up(ctx); err != nil {
		t.Fatal(err)
	}
	return c
}

// controlAddress is the address of n1.
const controlAddress = "10.77.0.11"

// attachBootDisk configures n1 as if it had booted from its own disk: it runs the metal image, and its only disk
// holds that image.
func attachBootDisk(ctx context.Context, t *testing.T, c *vm.Cluster, metal string) {
	t.Helper()
	disk := filepath.Join(t.TempDir(), "runink-disk.img")
	err := image.BuildDisk(ctx, image.MediaOptions{Image: metal, Out: disk})
	if err == nil {
		err = c.Machine("n1").Configure(func(cfg *qemu.MachineConfig) {
			cfg.Kernel, cfg.Initrd = filepath.Join(metal, image.VmlinuzFile), filepath.Join(metal, image.InitramfsFile)
			cfg.Disks, cfg.Media = nil, []qemu.Media{{Bus: qemu.SATA, Path: disk}}
		})
	}
	if err != nil {
		t.Fatal(err)
	}
}

// blockNetbootFrom returns a switch port filter that drops the boot offers of the netboot service at address.
func blockNetbootFrom(address string) func(frame []byte) bool {
	from := netip.MustParseAddr(address).AsSlice()
	return func(frame []byte) bool {
		_, datagram := parseUDP(frame)
		if datagram == nil {
			return true
		}
		port := binary.BigEndian.Uint16(datagram)
		return port != 67 && port != 4011 || !bytes.Equal(frame[26:30], from)
	}
}

// startNetboot starts `runink netboot` on a simulated host, with its own API key.
func startNetboot(ctx context.Context, t *testing.T, c *vm.Cluster, img string) *host {
	t.Helper()
	var key struct {
		Secret string `json:"secret"`
	}
	if err := c.CLI.JSON(ctx, &key, "apikey", "create", "--role", "netboot", "--name", "rack1"); err != nil {
		t.Fatal(err)
	}
	var config struct {
		Contexts map[string]struct {
			CA string `json:"ca"`
		} `json:"contexts"`
	}
	data, err := os.ReadFile(c.CLI.Config)
	if err == nil {
		err = json.Unmarshal(data, &config)
	}
	if err != nil {
		t.Fatal(err)
	}
	hostCLI := &operator.CLI{Bin: c.CLI.Bin, Config: filepath.Join(t.TempDir(), "config.json")}
	if _, err := hostCLI.Run(ctx, "context", "add", "demo", "--address", c.Addr("n1").String(), "--ca", config.Contexts[vm.ClusterName].CA); err != nil {
		t.Fatal(err)
	}
	argv := []string{hostCLI.Bin, "netboot", "--listen", hostAddress, "--image", img}
	if !c.Accel.KVM {
		argv = append(argv, "--append", "mitigations=off") // as on the other machines
	}
	return startHost(t, c.Cluster, []string{"RUNINK_CONFIG=" + hostCLI.Config, "RUNINK_API_KEY=" + key.Secret}, argv...)
}

// publishImage symlinks the files of the image build/NAME into a boot host's directory. The checksum file is
// replaced last.
func publishImage(t *testing.T, dir, name string) {
	t.Helper()
	imageDir, err := filepath.Abs(filepath.Join(root, "build", name))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range []string{image.VmlinuzFile, image.InitramfsFile, image.ManifestFile, image.SumsFile} {
		if _, err := os.Stat(filepath.Join(imageDir, f)); err != nil {
			t.Fatalf("%v: run `make %s` first", err, name)
		}
		tmpLink := filepath.Join(dir, f+".next")
		if err := errors.Join(os.Symlink(filepath.Join(imageDir, f), tmpLink), os.Rename(tmpLink, filepath.Join(dir, f))); err != nil {
			t.Fatal(err)
		}
	}
}

// writeInstallArchive writes install.cpio to a boot host's directory. Machines use that archive to install the image
// on their disks.
func writeInstallArchive(ctx context.Context, t *testing.T, dir string) {
	t.Helper()
	cmd := exec.CommandContext(ctx, filepath.Join("bin", "runink-image"), "archive", "-image", dir, "-out", filepath.Join(dir, "install.cpio"))
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// bareMachine is a machine that starts with an empty disk and joins the cluster as a node.
type bareMachine struct {
	c        *vm.Cluster
	vm, node string
	firmware qemu.Firmware
	mark     qemu.Mark // console position at which the current boot started
	mac      string    // as printed on the console while waiting for admission
}

// powerOn boots the machine with its disk attached, from the network if network is true and from the disk otherwise.
func (b *bareMachine) powerOn(ctx context.Context, t *testing.T, network bool) {
	t.Helper()
	disk := filepath.Join(filepath.Dir(b.c.CLI.Config), b.vm+"-own.img")
	f, err := os.OpenFile(disk, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Truncate(1<<30), f.Close()); err != nil {
		t.Fatal(err)
	}
	m := b.c.Machine(b.vm)
	if err := m.Configure(func(cfg *qemu.MachineConfig) {
		cfg.Kernel, cfg.Initrd, cfg.Cmdline, cfg.Disks = "", "", "", nil
		cfg.Firmware, cfg.NetBoot, cfg.Media = b.firmware, network, []qemu.Media{{Bus: qemu.SATA, Path: disk}}
	}); err != nil {
		t.Fatal(err)
	}
	if b.mark, err = m.PowerOn(ctx); err != nil {
		t.Fatal(err)
	}
}

// awaitLine waits for a matching console line in the current boot.
func (b *bareMachine) awaitLine(ctx context.Context, t *testing.T, pattern string) []string {
	t.Helper()
	return awaitLine(ctx, t, b.c, b.vm, b.mark, pattern)
}

// awaitReady waits until the machine is a ready worker.
func (b *bareMachine) awaitReady(ctx context.Context, t *testing.T) {
	t.Helper()
	if err := b.c.AwaitReady(ctx, b.vm, b.mark); err != nil {
		t.Fatal(err)
	}
}

// shutDown shuts the machine down cleanly.
func (b *bareMachine) shutDown(ctx context.Context, t *testing.T) {
	t.Helper()
	if err := b.c.Machine(b.vm).PowerButton(ctx); err != nil {
		t.Fatal(err)
	}
	if err := b.c.Machine(b.vm).Wait(ctx); err != nil {
		t.Fatal(err)
	}
}

type nodeState struct {
	State, Fingerprint string
	BootID             string `json:"boot_id"`
	Image              string `json:"image_digest"`
	Addresses          []string
}

// state returns the cluster's record of the machine's node.
func (b *bareMachine) state(ctx context.Context, t *testing.T) nodeState {
	t.Helper()
	var n nodeState
	if err := b.c.CLI.JSON(ctx, &n, "node", "get", b.node); err != nil {
		t.Fatal(err)
	}
	return n
}

// awaitLine waits for a matching line on a machine's console. If the firmware gives up because this host was too
// busy to respond within a few seconds, awaitLine resets the machine, as an operator would.
func awaitLine(ctx context.Context, t *testing.T, c *vm.Cluster, name string, mark qemu.Mark, pattern string) []string {
	t.Helper()
	want := regexp.MustCompile(pattern)
	wantOrFailure := regexp.MustCompile(pattern + `|` + firmwareGaveUp)
	for {
		line, _, err := c.Machine(name).Console.Wait(ctx, mark, wantOrFailure)
		if err != nil {
			t.Fatal(err)
		}
		if sub := want.FindStringSubmatch(line.Text); sub != nil {
			return sub
		}
		t.Logf("%s: the firmware gave up (%q); resetting the machine", name, line.Text)
		mark = c.Machine(name).Console.Mark()
		if err := c.Machine(name).Reset(ctx); err != nil {
			t.Fatal(err)
		}
	}
}

// machine is an entry in the output of `runink node machines`.
type machine struct {
	ID, State, Node, MAC, Firmware string
}

// machines returns the machines that have the given MAC address, or all machines if mac is empty.
func machines(ctx context.Context, t *testing.T, c *vm.Cluster, mac string) []machine {
	t.Helper()
	var out struct{ Machines []machine }
	if err := c.CLI.JSON(ctx, &out, "node", "machines"); err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(out.Machines, func(m machine) bool { return mac != "" && m.MAC != mac })
}

// firmwareGaveUp matches the messages that firmware prints when it finds nothing to boot.
const firmwareGaveUp = `No bootable device|No more network devices|BdsDxe: failed to |UEFI Interactive Shell`

// admissionPrompt is printed by a machine that has not been admitted, each time it polls the netboot service.
const admissionPrompt = `runink node admit `

// pressEscape presses Escape on a machine that is waiting for admission, and checks that it moves on to its next
// boot device, which is empty. It then resets the machine.
//
// iPXE reads the key only between polls. If it misses the key, it prints the admission prompt again, and the key is
// pressed again.
func (b *bareMachine) pressEscape(ctx context.Context, t *testing.T) {
	t.Helper()
	m := b.c.Machine(b.vm)
	for escaped := false; !escaped; {
		mark := m.Console.Mark()
		if err := m.Type("\x1b"); err != nil {
			t.Fatal(err)
		}
		line, _, err := m.Console.Wait(ctx, mark, regexp.MustCompile(firmwareGaveUp+`|`+admissionPrompt))
		if err != nil {
			t.Fatal(err)
		}
		escaped = regexp.MustCompile(firmwareGaveUp).MatchString(line.Text)
	}
	b.mark = m.Console.Mark()
	if err := m.Reset(ctx); err != nil {
		t.Fatal(err)
	}
	b.awaitLine(ctx, t, admissionPrompt)
}

// bootAndAdmit boots the machine for the first time and admits it. It waits until the node is ready, and returns the
// node's state.
func (b *bareMachine) bootAndAdmit(ctx context.Context, t *testing.T) nodeState {
	t.Helper()
	start := time.Now()
	b.powerOn(ctx, t, true)
	b.mac = b.awaitLine(ctx, t, admissionPrompt+`([0-9a-f:]{17}) `)[1]
	t.Logf("%s: %.1f s from power-on to iPXE's script", b.firmware, time.Since(start).Seconds())
	if got := machines(ctx, t, b.c, b.mac); len(got) != 1 || got[0].State != "pending" || got[0].Firmware != string(b.firmware) {
		t.Fatalf("machine records before admission = %+v, want one pending machine with the right firmware", got)
	}
	b.pressEscape(ctx, t)
	if _, err := b.c.Run(ctx, "node", "admit", b.mac, "--node", b.node, "--role", "worker"); err != nil {
		t.Fatal(err)
	}
	start = time.Now()
	b.awaitLine(ctx, t, `^runink: booted node=`+b.node+` role=worker state=memory$`)
	b.awaitReady(ctx, t)
	t.Logf("%s: %.1f s from admission to Ready", b.firmware, time.Since(start).Seconds())
	if got := machines(ctx, t, b.c, b.mac); len(got) != 1 || got[0].State != "admitted" || got[0].Node != b.node || got[0].Firmware != string(b.firmware) {
		t.Errorf("machine records after admission = %+v, want one admitted machine with the right node and firmware", got)
	}
	return b.mustBeReady(ctx, t)
}

func (b *bareMachine) mustBeReady(ctx context.Context, t *testing.T) nodeState {
	t.Helper()
	n := b.state(ctx, t)
	if n.State != "ready" {
		t.Fatalf("state of node %s = %s, want ready", b.node, n.State)
	}
	return n
}

// checkNewIdentity checks that the machine is the same node as before, but with a new boot ID and a new key.
func (b *bareMachine) checkNewIdentity(ctx context.Context, t *testing.T, previousBoot nodeState) nodeState {
	t.Helper()
	n := b.mustBeReady(ctx, t)
	if n.Fingerprint == previousBoot.Fingerprint || n.BootID == previousBoot.BootID {
		t.Errorf("%s kept its key or boot ID across a shutdown: %+v, %+v", b.node, previousBoot, n)
	}
	return n
}

// Two machines with empty disks boot from the network in parallel, one with BIOS and one with UEFI. Each waits for
// admission and joins under the node name that it was admitted with. After a shutdown it rejoins under that name,
// with a new key and a new token. It is then told to install the image on its disk. After another shutdown it boots
// from the disk and keeps its key.
//
// The first UEFI boot and the BIOS installation use the control node's own netboot service, which serves the image
// on that node's disk. All other boots use the service on a separate host. A third machine tries to reuse the BIOS
// machine's token. The rejection must appear on the third machine's console and in the audit log, and must not
// affect the BIOS machine. On its second boot, the BIOS machine encounters a rogue DHCP server.
//
//test:covers image init internal/node/nodecfg internal/node/netboot internal/node/nodedisk controlplane/identity
func TestNetworkBoot(t *testing.T) {
	c := startCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), c.Scaled(8*time.Minute))
	defer cancel()
	var sniffer cmdlineSniffer
	stop, err := c.Switch.Record(&sniffer)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	publishImage(t, dir, "image") // the smaller image has all the drivers that these machines need
	startNetboot(ctx, t, c, dir)
	t.Run("machines", func(t *testing.T) {
		t.Run("BIOS", func(t *testing.T) {
			t.Parallel()
			b := &bareMachine{c: c, vm: "n2", node: "w7", firmware: qemu.BIOS}
			first := b.bootAndAdmit(ctx, t)
			t.Run("two machines with one token", func(t *testing.T) { testTokenReuse(ctx, t, b, &sniffer) })
			b.shutDown(ctx, t)
			t.Run("rogue DHCP server", func(t *testing.T) { testRogueDHCP(ctx, t, b) })
			second := b.checkNewIdentity(ctx, t, first)
			b.shutDown(ctx, t)
			c.Port(b.vm).SetFilter(blockNetbootFrom(hostAddress))
			t.Run("install to disk", func(t *testing.T) { testInstall(ctx, t, b, second) })
		})
		t.Run("UEFI", func(t *testing.T) {
			t.Parallel()
			b := &bareMachine{c: c, vm: "n3", node: "w8", firmware: qemu.UEFI}
			first := bootFromControlNode(ctx, t, b)
			start := time.Now()
			b.mark = c.Machine(b.vm).Console.Mark()
			if _, err := c.Run(ctx, "node", "upgrade", b.node, "--netboot", "--detach", "--image", filepath.Join(root, "build", "image")); err != nil { // the host serves this image
				t.Fatal(err)
			}
			b.awaitLine(ctx, t, `^runink: booted node=`+b.node+` role=worker state=memory$`)
			b.awaitReady(ctx, t)
			wait.For(ctx, t, "the end of the rollout", func() error {
				out, err := c.Run(ctx, "rollout", "get")
				if err == nil && !strings.Contains(out, " is done") {
					return errors.New(out)
				}
				return err
			})
			t.Logf("UEFI: %.1f s from the start of the upgrade to Ready", time.Since(start).Seconds())
			second := b.checkNewIdentity(ctx, t, first)
			b.shutDown(ctx, t)
			publishImage(t, dir, "metal") // this image has the disk driver
			writeInstallArchive(ctx, t, dir)
			t.Run("install to disk", func(t *testing.T) { testInstall(ctx, t, b, second) })
		})
	})
	if t.Failed() {
		return
	}
	for _, m := range machines(ctx, t, c, "") {
		if _, err := c.Run(ctx, "node", "forget", m.ID); err != nil {
			t.Error(err)
		}
	}
	if got := machines(ctx, t, c, ""); len(got) != 0 {
		t.Errorf("machines remain after all were forgotten: %+v", got)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
	for node, boots := range map[string]int{"w7": 3, "w8": 3} {
		if got := sniffer.forNode(node); len(got) < boots {
			t.Errorf("%d tokens for %s crossed the network, want at least one per boot", len(got), node)
		}
	}
}

// bootFromControlNode boots a machine for the first time with only n1's netboot service visible, so the machine must
// run n1's image.
func bootFromControlNode(ctx context.Context, t *testing.T, b *bareMachine) nodeState {
	t.Helper()
	b.c.Port(b.vm).SetFilter(blockNetbootFrom(hostAddress))
	defer b.c.Port(b.vm).SetFilter(blockNetbootFrom(controlAddress))
	n1 := b.c.Machine("n1").Console
	if _, _, err := n1.Wait(ctx, 0, regexp.MustCompile(`^status netboot: ready: serving machines on the network of `+regexp.QuoteMeta(controlAddress))); err != nil {
		t.Fatal(err)
	}
	n := b.bootAndAdmit(ctx, t)
	if _, _, err := n1.Wait(ctx, 0, regexp.MustCompile(`^netboot: .* msg="booting machine" .*node=`+b.node)); err != nil {
		t.Fatal(err)
	}
	if server := (&bareMachine{c: b.c, node: "n1"}).mustBeReady(ctx, t); n.Image == "" || n.Image != server.Image {
		t.Errorf("node image = %q, want the boot server's image %q", n.Image, server.Image)
	}
	return n
}

// testInstall boots a machine from the network to install itself, and then boots it from its disk.
func testInstall(ctx context.Context, t *testing.T, b *bareMachine, previousBoot nodeState) {
	if _, err := b.c.Run(ctx, "node", "admit", b.mac, "--node", b.node, "--install", "/dev/sda"); err != nil {
		t.Fatal(err)
	}
	b.powerOn(ctx, t, true)
	if failure := b.awaitLine(ctx, t, `^runink: installed: the machine can now boot from this disk disk=/dev/sda$|(FAILED phase "install".*)`)[1]; failure != "" {
		t.Fatal(failure)
	}
	b.awaitLine(ctx, t, `^runink: booted node=`+b.node+` role=worker state=/dev/sda3$`)
	b.awaitReady(ctx, t)
	installed := b.checkNewIdentity(ctx, t, previousBoot)
	b.shutDown(ctx, t)
	b.powerOn(ctx, t, false)
	b.awaitLine(ctx, t, `^runink: booted node=`+b.node+` role=worker state=/dev/sda3$`)
	b.awaitReady(ctx, t)
	if rebooted := b.mustBeReady(ctx, t); rebooted.Fingerprint != installed.Fingerprint || rebooted.BootID == installed.BootID {
		t.Errorf("want the same key and a new boot ID after booting from disk; before: %+v, after: %+v", installed, rebooted)
	}
}

// testTokenReuse captures the kernel arguments that were sent to machine b over the network, and boots a second
// machine with them.
func testTokenReuse(ctx context.Context, t *testing.T, b *bareMachine, sniffer *cmdlineSniffer) {
	c, before := b.c, b.mustBeReady(ctx, t)
	cmdlines := sniffer.forNode(b.node)
	if len(cmdlines) == 0 {
		t.Fatal("no command line crossed the network")
	}
	if err := c.SetCommandLine(tokenReuser, cmdlines[len(cmdlines)-1]); err != nil {
		t.Fatal(err)
	}
	mark, err := c.Machine(tokenReuser).PowerOn(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Machine(tokenReuser).PowerCut()
	reason := awaitLine(ctx, t, c, tokenReuser, mark, `status join: failed: (.*)`)[1]
	if !strings.Contains(reason, "the token was already used at") {
		t.Errorf("the second machine's console shows %q, want a report that the token was already used", reason)
	}
	var audit struct {
		Entries []struct {
			Outcome string
			Detail  map[string]string
		}
	}
	if err := c.CLI.JSON(ctx, &audit, "audit", "--action", "identity.join"); err != nil {
		t.Fatal(err)
	}
	found := false
	for _, e := range audit.Entries {
		found = found || e.Outcome == "denied" && e.Detail["node"] == b.node && e.Detail["machine"] != ""
	}
	if !found {
		t.Errorf("the audit log has no denied entry for the machine: %+v", audit.Entries)
	}
	if after := b.mustBeReady(ctx, t); after.Fingerprint != before.Fingerprint || after.BootID != before.BootID {
		t.Errorf("the first machine changed from %+v to %+v", before, after)
	}
}

// cmdlineSniffer extracts the kernel command lines that contain tokens from a packet capture, and discards
// everything else.
type cmdlineSniffer struct {
	mu   sync.Mutex
	tail []byte // the last bytes written so far, because a match may span two writes
	seen []string
}

var cmdlinePattern = regexp.MustCompile(`(runink\.cluster=[ -~]*? runink\.token=rt_\w+)\W`)

func (w *cmdlineSniffer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tail = append(w.tail, p...)
	for _, m := range cmdlinePattern.FindAllSubmatch(w.tail, -1) {
		if line := string(m[1]); !slices.Contains(w.seen, line) {
			w.seen = append(w.seen, line)
		}
	}
	w.tail = append(w.tail[:0], w.tail[max(0, len(w.tail)-4096):]...)
	return len(p), nil
}

// forNode returns the distinct command lines that were sent to a node.
func (w *cmdlineSniffer) forNode(node string) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.seen), func(l string) bool { return !strings.Contains(l, " runink.node="+node+" ") })
}

// lockedBuffer is a buffer that is safe for concurrent use.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
