//go:build cluster

package netboot

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/smallsystem"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/tpmtest"
)

var rackImage = flag.String("rack-image", cloudImage, "the `directory` that the tests of the rack guide use as build/metal")

// rackPage runs the code blocks in docs/operate/rack.md. The tests perform the page's manual steps themselves.
type rackPage struct {
	*trustedRack
	workers  []string
	sections [][]string // the code blocks of each numbered section that have not run yet
	env      []string
}

// The guide's rack is installed, and its three workers sleep and wake for a run.
//
//test:covers docs/operate/rack.md init controlplane/services/power controlplane/services/machines internal/trust/secureboot
func TestRackGuideSleep(t *testing.T) {
	p := newRackPage(t, "n2", "n3", "n4")
	p.install()
	p.runBlock(5, `batch`)
	for _, n := range p.workers {
		p.must(p.Machine(n).Wait(p.ctx))
	}
	p.await(`(?s)(asleep.*){3}`, "node list")
	p.runBlock(5, `(?s)( off.*){3}succeeded`)
	p.checkSectionsDone(1, 2, 3, 5)
}

// The guide's rack is installed and upgraded, and its control node's disk is unlocked. The nodes reboot one at a time,
// so this test leaves out two of the workers.
//
//test:covers docs/operate/rack.md init controlplane/services/machines internal/trust/secureboot cmd/runink/admin/upgrade
func TestRackGuideUpgradeAndUnlock(t *testing.T) {
	p := newRackPage(t, "n4")
	p.install()
	p.link(withBuildTime(t, *rackImage, time.Now().Unix()), "build/metal")
	p.runBlock(4, `n4`)
	p.awaitLine("n1", imageKeptLine)
	p.awaitLine("n4", imageKeptLine)

	p.shutDown("n1")
	p.changeFirmwareKeys("n1")
	p.configureSecureBoot("n1", func(m *qemu.MachineConfig) { m.Media = m.Media[:1] })
	p.boot("n1")
	p.setEnv("FINGERPRINT", p.awaitLine("n1", `runink node unlock n1 .*--fingerprint (\S+)`)[1])
	p.runBlock(6, `is unlocked`)
	p.awaitReady("n1")
	p.expect(`n4`, "audit --action nodes.upgrade") // written before the disk was locked
	p.checkSectionsDone(1, 2, 3, 4, 6)
}

// install follows sections 1 to 3, after which all nodes are ready.
func (p *rackPage) install() {
	p.runBlock(1, `n1.iso`)
	p.configureSecureBoot("n1", func(m *qemu.MachineConfig) { m.Media = append(m.Media, virtio(p.file("build/n1.iso"))) })
	p.boot("n1")
	p.must(smallsystem.Make(p.ctx, p.file("debian")))
	p.setEnv("FINGERPRINT", p.awaitLine("n1", vm.FingerprintLine)[1])
	p.runBlock(2, `runink.efi`)

	startHost(p.t, p.Cluster.Cluster, nil, "env", "-C", p.dir, p.env[0], "sh", "-c", "exec "+p.nextBlock(3))
	for _, n := range p.workers {
		p.setEnv("BMC"+n[1:], p.startBMC(n))
	}
	p.runBlock(3, `n4`)
	for _, n := range p.workers {
		p.setEnv("TPM"+n[1:], p.awaitLine(n, admitByTPMLine)[1])
	}
	count := len(p.workers)
	p.runBlock(3, fmt.Sprintf(`(?s)(pending.*){%d}(admitted.*){%[1]d}`, count))
	for _, n := range p.workers {
		p.awaitReady(n)
	}
	p.runBlock(3, fmt.Sprintf(`(?s)(worker +ready .*){%d}(identity.machine_attest.*){%d}`, count+1, count))
}

func (p *rackPage) checkSectionsDone(sections ...int) {
	p.t.Helper()
	for _, section := range sections {
		if left := p.sections[section]; len(left) > 0 {
			p.t.Errorf("these blocks of section %d were not run: %q", section, left)
		}
	}
}

// withoutOtherWorkers removes the commands and arguments for the guide's other workers from text.
func (p *rackPage) withoutOtherWorkers(text string) string {
	for _, n := range []string{"n2", "n3", "n4"} {
		if !slices.Contains(p.workers, n) {
			text = regexp.MustCompile(`(?m)^runink node (bmc put|admit) .*\b`+n+` .*\n| `+n+`\b`).ReplaceAllString(text, "")
		}
	}
	return text
}

// newRackPage reads the guide, and prepares n1 and the given workers as it requires.
func newRackPage(t *testing.T, workers ...string) *rackPage {
	p := &rackPage{trustedRack: newMachines(t), workers: workers}
	text, err := os.ReadFile(filepath.Join(root, "docs", "operate", "rack.md"))
	p.must(err)
	replacer := strings.NewReplacer(
		"--address 10.0.0.11", "--address "+p.API("n1"), "10.0.0.", "10.77.0.", "/dev/sda", "/dev/vda", "after 30m", "after 20s",
		"init prod", fmt.Sprintf("init prod --timescale %g --reach n1=%s", p.Accel.TimeScale, p.API("n1")),
		`ALL="`, fmt.Sprintf(`ALL="mitigations=off runink.timescale=%g `, p.Accel.TimeScale),
	)
	for section := range strings.SplitSeq(p.withoutOtherWorkers(replacer.Replace(string(text))), "\n## ") {
		var blocks []string
		for i, block := range strings.Split(section, "```\n") {
			if i%2 == 1 {
				blocks = append(blocks, block)
			}
		}
		p.sections = append(p.sections, blocks)
	}
	if len(p.sections) != 7 {
		t.Fatalf("the guide has %d sections, but the tests follow 6", len(p.sections)-1)
	}
	p.setEnv("PATH", filepath.Dir(p.CLI.Bin)+":"+os.Getenv("PATH"))
	p.setEnv("RUNINK_CONFIG", p.CLI.Config)
	p.write("variables", nil)
	p.must(os.Mkdir(p.file("build"), 0o755))
	p.link(*rackImage, "build/metal")
	p.link(filepath.Join(root, "examples"), "examples")
	for _, n := range append([]string{"n1"}, workers...) {
		tpmtest.New(t, p.file(n+".tpm"))
		vendorKeysWithoutPK(t, p.file(n+".vars"))
		p.configureSecureBoot(n, func(m *qemu.MachineConfig) { m.CPUs, m.Disks, m.Media = 1, nil, []qemu.Media{emptyDisk(t)} })
	}
	return p
}

func (p *rackPage) link(target, name string) {
	target, err := filepath.Abs(target)
	p.must(err)
	p.must(os.RemoveAll(p.file(name)))
	p.must(os.Symlink(target, p.file(name)))
}

func (p *rackPage) setEnv(name, value string) { p.env = append(p.env, name+"="+value) }

func (p *rackPage) nextBlock(section int) (block string) {
	block, p.sections[section] = p.sections[section][0], p.sections[section][1:]
	return block
}

// runBlock runs the next code block of a section and checks that its output matches want.
func (p *rackPage) runBlock(section int, want string) {
	p.t.Helper()
	block := p.nextBlock(section)
	cmd := exec.CommandContext(p.ctx, "bash", "-ec", ". ./variables\n"+block+"declare -p CONTROL WORKER >variables")
	cmd.Dir, cmd.Env = p.dir, append(os.Environ(), p.env...)
	out, err := cmd.CombinedOutput()
	p.step(block + string(bytes.TrimSpace(out)))
	if err != nil {
		p.t.Fatal(err)
	}
	if !regexp.MustCompile(want).Match(out) {
		p.t.Errorf("the output does not match %s", want)
	}
}

// startBMC starts a BMC that controls a machine's power, and returns the arguments for `node bmc put`.
func (p *rackPage) startBMC(name string) string {
	vm, network := p.Machine(name), false
	b := servers.Redfish{On: vm.Running, Execute: func(order string) (err error) {
		switch order {
		case "boot pxe":
			network = true
		case "shutdown 1":
			err = vm.PowerButton(p.ctx)
		case "power 0":
			vm.PowerCut()
		case "power 1":
			if err = vm.Configure(func(m *qemu.MachineConfig) { m.NetBoot, network = network, false }); err == nil {
				_, err = vm.PowerOn(p.ctx)
			}
		}
		return err
	}}.Start(p.t)
	p.write("password.txt", []byte(b.Password))
	_, address, _ := strings.Cut(b.URL, "@")
	_, err := p.Expose(address)
	p.must(err)
	return strings.Replace(b.URL, "127.0.0.1", "10.77.0.1", 1) + " --fingerprint " + b.Fingerprint
}
