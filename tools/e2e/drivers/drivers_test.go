//go:build cluster

package drivers

import (
	"context"
	"errors"
	"fmt"
	"image/png"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/trust/secureboot"
	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/e2e/topology"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/smallsystem"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/wait"
)

const (
	root  = "../../.."
	metal = root + "/build/metal"
	hello = root + "/image/testdata/hello/hello.yaml"

	daemonRecipes = root + "/image/testdata/daemons/"
)

// shared is a cluster with the control node n1. The worker n4 is powered off.
var shared = topology.Shared{Name: "drivers", Config: vm.Config{Bin: root + "/bin/runink", Image: metal, Nodes: 1, Spare: 3}, RequiredFiles: []string{metal, root + "/build/image"}}

func TestMain(m *testing.M) { shared.Main(m) }

type site struct {
	*testing.T
	ctx       context.Context
	c         *vm.Cluster
	dir, keys string
}

func (s site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// try runs a command and returns its combined output, followed by its error.
func (s site) try(line string, extraArgs ...string) string {
	out, err := s.c.CLI.Cmd(s.ctx, append(strings.Fields(line), extraArgs...)...).CombinedOutput()
	return fmt.Sprint(string(out), err)
}

func (s site) mustRun(line string) string {
	s.Helper()
	out, err := s.c.Run(s.ctx, strings.Fields(line)...)
	s.must(err)
	return out
}

func (s site) expect(got, want string) {
	s.Helper()
	if !regexp.MustCompile(want).MatchString(got) {
		s.Errorf("got\n%.6000s\nwant %s", got, want)
	}
}

func (s site) await(line, want string) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, s.c.Scaled(time.Minute))
	defer cancel()
	wait.For(ctx, s.T, "the output of "+line, func() error {
		if out := s.try(line); !regexp.MustCompile(want).MatchString(out) {
			return fmt.Errorf("got\n%s\nwant %s", out, want)
		}
		return nil
	})
}

// awaitLine waits for a matching line on the console of n4.
func (s site) awaitLine(mark qemu.Mark, want string) {
	s.Helper()
	_, err := s.c.AwaitLineUnless(s.ctx, "n4", mark, want, `FAILED phase.*`)
	s.must(err)
}

// awaitProblem waits until both `node list` and the console report the given problem on n4.
func (s site) awaitProblem(mark qemu.Mark, want string) {
	s.Helper()
	s.await("node list", `\nn4: `+want)
	s.awaitLine(mark, `^status health: \w+: `+want)
}

func (s site) job(flags, script string) string {
	return s.try("run --herd lab --wait --time 5m --chdir /home/ada "+flags+" -- bash -c", script)
}

// buildExtension builds an extension and returns its directory.
func (s site) buildExtension(args string) string {
	s.Helper()
	out := s.TempDir()
	s.mustRun("extension build --cache " + root + "/build/cache --image " + metal + " --out " + out + " " + args)
	return out
}

// bootWorker boots n4 with Secure Boot and with the device that the hello driver supports. It returns the console
// mark and the join token.
func (s site) bootWorker() (qemu.Mark, string) {
	kernelArgs := strings.Fields(s.mustRun("token create -q --node n4 --role worker"))
	tokenIndex := slices.IndexFunc(kernelArgs, func(w string) bool { return strings.HasPrefix(w, "runink.token=") })
	token, signed, iso := kernelArgs[tokenIndex], s.dir+"/signed", s.dir+"/n4.iso"
	s.mustRun("image sign --keys " + s.keys + " --image " + metal + " --out " + signed + " runink.enroll=only mitigations=off " + strings.Join(slices.Delete(kernelArgs, tokenIndex, tokenIndex+1), " "))
	if out, err := exec.CommandContext(s.ctx, root+"/bin/runink-image", "iso", "-image", signed, "-out", iso, token).CombinedOutput(); err != nil {
		s.Fatalf("%v\n%s", err, out)
	}
	s.must(s.c.Machine("n4").Configure(func(m *qemu.MachineConfig) {
		m.Kernel, m.Firmware, m.Media, m.Devices = "", qemu.SecureBoot, []qemu.Media{{Bus: qemu.Virtio, Path: iso}}, []string{"pci-testdev"}
	}))
	mark, err := s.c.Machine("n4").PowerOn(s.ctx)
	s.must(err)
	return mark, strings.TrimPrefix(token, "runink.token=")
}

func (s site) addUser() {
	nfs := servers.StartNFS(s.T)
	address, err := s.c.Expose(nfs.Address)
	_, port, splitErr := net.SplitHostPort(address)
	s.must(errors.Join(err, splitErr, exec.CommandContext(s.ctx, "install", "-d", "-o", "2001", nfs.Dir+"/ada", nfs.Dir+"/crash").Run()))
	filer := s.c.Addr("n1").As4()
	filer[3] = 1
	s.mustRun("herd put lab")
	s.mustRun("mount put home --at /home --nfs " + net.IP(filer[:]).String() + ":/data --nfs-options port=" + port)
	s.mustRun("user put ada --uid 2001 --gid 2000 --herds lab --logins operator:operator")
}

// prolog runs before a job that starts in /home/crash. It corrupts one byte of the smallest cached file, which is
// the hello extension, and crashes the node.
const prolog = `#!/bin/sh
[ $SLURM_JOB_WORK_DIR$SLURM_RESTART_COUNT = /home/crash0 ] || exit 0
cd /proc/1/root/var/lib/runink/agent/systems
printf X | dd of=$(ls -S | tail -1) conv=notrunc,fsync
echo 1 >/proc/sys/kernel/panic; echo c >/proc/sysrq-trigger
`

// pingPong runs an MPI ping-pong test with verbs as the only available transport.
const pingPong = `[ $SLURM_PROCID = 0 ] || exit 0
	export OMPI_MCA_pml=ucx OMPI_MCA_btl=self OMPI_MCA_pml_ucx_tls=any OMPI_MCA_pml_ucx_devices=any OMPI_MCA_mpi_yield_when_idle=1 UCX_TLS=rc_verbs,ud_verbs,self
	ls /dev/infiniband; UCX_UD_VERBS_ETH_DGID_CHECK=n srun NPopenmpi -i -l 4000 -u 70000 -n 2 -o /tmp/np.out; echo status $? packets $(cat /sys/class/infiniband/*/ports/1/hw_counters/rcvd_pkts)`

func openMPI() []string {
	const lib = "/usr/lib/*-linux-gnu/"
	return []string{
		"/usr/bin/NPopenmpi", "/usr/share/openmpi/help*", "/etc/libibverbs.d/rxe.driver", lib + "libibverbs/librxe*", lib + "ucx/libuct_ib.so.0",
		lib + "openmpi/lib/openmpi3", lib + "pmix2/lib/pmix",
	}
}

//test:covers controlplane/services/systems controlplane/services/diagnosis internal/node/extension internal/node/diagnose internal/node/crash agent slice image init
func TestExtensions(t *testing.T) {
	s := site{T: t, dir: t.TempDir()}
	s.keys = s.dir + "/keys"
	pin, err := secureboot.MakeKeys(s.keys, "test")
	if err != nil {
		t.Fatal(err)
	}
	shared.Config.KernelArgs = func(string, float64) string { return "runink.signer=" + pin }
	s.c = shared.Cluster(t)
	ctx := topology.Context(t, s.c, 9*time.Minute)
	s.ctx = ctx
	mark, token := s.bootWorker()

	keys, untrustedKeys, hooks, mpi := " --keys "+s.keys, s.dir+"/stranger", s.dir+"/hooks", s.dir+"/mpi"
	s.mustRun("image keys " + untrustedKeys)
	s.must(exec.CommandContext(ctx, "cp", s.keys+"/manifest.key", untrustedKeys).Run())
	wrongKernelBuild, untrustedBuild, validBuild := s.buildExtension(hello+keys+" --image "+root+"/build/image"), s.buildExtension(hello+" --keys "+untrustedKeys), s.buildExtension(hello+keys)
	s.must(errors.Join(smallsystem.Make(ctx, hooks), smallsystem.Make(ctx, mpi, openMPI()...),
		os.WriteFile(hooks+"/etc/runink/prolog", []byte(prolog), 0o755), os.WriteFile(hooks+"/etc/runink/gpus", []byte("hello /dev/hello1\n"), 0o644)))
	s.addUser()
	s.mustRun("system put hooks --from " + hooks)
	s.mustRun("system put mpi --from " + mpi + keys)
	s.mustRun("extension put " + wrongKernelBuild)

	t.Log("extensions and systems that a node rejects")
	s.awaitLine(mark, `^runink: ready node=n4`)
	s.awaitProblem(mark, `extension hello: built for kernel \S+-cloud-\S+, but this node runs .*extension build`)
	s.checkScreen()
	s.mustRun("extension put " + untrustedBuild)
	s.awaitProblem(mark, `extension hello: load module hello: .*--keys that the firmware has`)
	s.mustRun("extension put " + validBuild)
	s.mustRun("partition put batch --nodes-with node=n4 --system hooks --default --memory-per-cpu 128Mi")
	s.awaitProblem(mark, `system hooks: .*not signed.*--keys`)
	s.mustRun("system put hooks --from " + hooks + keys)
	s.expect(s.try("system put mpi --from "+hooks), `the current version is signed, but this one is not`)

	t.Log("drivers selected by device and by label")
	softRoCE := s.buildExtension("soft-roce --image " + s.dir + "/signed" + keys)
	s.expect(s.try("extension put "+softRoCE), `(?s)no node would load it.*--nodes-with`)
	s.mustRun("extension put --nodes-with node " + softRoCE)
	s.mustRun("extension put --nodes-with node " + s.buildExtension("rdma"+keys))
	s.mustRun("extension put --nodes-with node=n4 " + s.buildExtension(daemonRecipes+"steady.yaml"+keys))
	s.mustRun("partition put mpi --nodes-with node --system mpi --memory-per-cpu 200Mi --rdma --network node")
	s.await("extension list", `matching devices +n4\nrdma .* n\[1,4]\nsoft-roce .* n\[1,4]\nsteady .* n4\n`)
	s.await("node get n4", `(?s)state +ready.*gpu`)
	s.expect(s.job("--gpus 1", `hello-smi; ls /dev/infiniband`), `greetings from the firmware\n.*No such file`)
	s.expect(s.job("--partition mpi --nodes 2", pingPong), `(?s)rdma_cm\nuverbs0\n.*Integrity check passed.*status 0 packets \d{3}`)
	s.expect(s.try("node upgrade --image "+root+"/build/image"), `extension rdma is in use but has no build for kernel`)

	t.Log("a crash and a corrupted byte")
	s.expect(s.mustRun("node crash n4"), `no crash`)
	mark = s.c.Machine("n4").Console.Mark()
	s.mustRun("run --herd lab --chdir /home/crash -- true")
	s.awaitLine(mark, `the previous boot crashed`)
	s.awaitProblem(mark, `extension hello: a corrupt block was found.*check this node's disk`)
	s.await("node dmesg n4", `(?s)Kernel is locked down.*] hello: greetings from the firmware`)
	s.await("node crash n4", `(?s)sysrq_handle_crash.*reason +Kernel panic - not syncing: sysrq triggered crash`)
	s.await("node hardware n4", `(?s)machine +QEMU.*serial=runink-state.*network +eth0 +virtio_net.*rdma +rxe_eth0.*pci:v00001B36d00000005`)

	t.Log("a failing daemon makes the node unhealthy, and is restarted")
	s.await("node get n4", `state +ready`)
	s.mustRun("extension put --nodes-with node=n4 " + s.buildExtension(daemonRecipes+"broken.yaml"+keys))
	s.awaitProblem(mark, `extension broken: daemon fabric: keeps failing: exit status 3: no switch answers CapPrm: 0+200000`)

	s.mustRun("node support n4 --to " + s.dir + "/support")
	supportFiles, err := exec.CommandContext(ctx, "tar", "-xzOf", s.dir+"/support").Output()
	s.must(err)
	s.expect(string(supportFiles), `(?s)chain input.*Linux version.*system fetched.*sysrq`)
	s.expect(string(supportFiles), `the daemon is confined in 0::/system/daemons`)
	if found := regexp.MustCompile(token + `|PRIVATE KEY|runink: not read.*`).Find(supportFiles); found != nil {
		t.Errorf("the support archive contains %s", found)
	}

	s.must(os.Truncate(validBuild+"/extension.img", 100))
	s.expect(s.try("extension put "+validBuild), `has changed since it was built`)
	s.mustRun("extension delete hello")
	s.expect(s.try("extension delete hello"), `no matching build`)
	s.must(s.c.PowerCut("n4"))
	s.await("node dmesg n4", `check the console of n4`)
}

// checkScreen waits until the screen shows the status page, with a blue title and a problem in red. It leaves the
// screenshot in the build directory.
func (s site) checkScreen() {
	workDir, err := os.Getwd()
	s.must(err)
	for file := workDir + "/" + root + "/build/console.png"; ; time.Sleep(time.Second) {
		s.must(s.c.Machine("n4").Screenshot(s.ctx, file))
		f, err := os.Open(file)
		s.must(err)
		screen, err := png.Decode(f)
		s.must(errors.Join(err, f.Close()))
		red, _, blue, _ := screen.At(screen.Bounds().Dx()-16, 4).RGBA()
		for y := 0; blue > red && y < screen.Bounds().Dy(); y++ {
			if r, g, _, _ := screen.At(2, y).RGBA(); r > 2*g {
				return
			}
		}
	}
}
