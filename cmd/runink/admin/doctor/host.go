package doctor

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/init/host"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/kconfig"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/release"
	"github.com/runink/runink/netpol"
	"github.com/runink/runink/slice/keeper"
)

// checkNode checks the kernel and the mechanisms that isolate slices.
func checkNode(_ context.Context) []Finding {
	if host.LocalSystemd().IsSubmitOnly() {
		return append([]Finding{{Name: "login node", Result: OK, Reason: "this host only submits jobs, which works with any kernel"}, checkClock()}, checkSecurityModules()...)
	}
	release := kernelRelease()
	out := []Finding{checkKernel(release), checkKernelConfig("/", release)}
	out = append(out, checkIsolation()...)
	out = append(out, checkNetwork()...)
	out = append(out, checkClock())
	if !keeper.OnAppliance() {
		blocking := host.BlockingProblems("/")
		out = append(out, hostChecks(blocking, host.UnenforcedGuarantees("/", true))...)
		if len(blocking) > 0 && len(host.SubmitOnlyProblems("/")) == 0 {
			out = append(out, Finding{Name: "login node", Result: OK, Reason: "`runink join --submit-only` can make this host a node that only submits jobs"})
		}
		out = append(out, checkSecurityModules()...)
	}
	return out
}

// checkSecurityModules reports on SELinux and AppArmor, if they affect this host.
func checkSecurityModules() (out []Finding) {
	self, err := os.Executable()
	if err != nil {
		return []Finding{findingFromError("SELinux label", "", err)}
	}
	blocking, warnings := host.SecurityModules("/", []string{self})
	for _, problem := range blocking {
		out = append(out, Finding{Name: problem.Name, Result: Lacking, Reason: problem.Message, NextStep: problem.Hint})
	}
	for _, problem := range warnings {
		out = append(out, Finding{Name: problem.Name, Result: Unknown, Reason: problem.Message, NextStep: problem.Hint})
	}
	return out
}

// hostChecks converts the problems of a regular host into findings. They supplement the kernel, cgroup and clock
// checks. Blocking problems prevent the host from joining a cluster; warnings do not.
func hostChecks(blocking, warnings []host.Problem) []Finding {
	out := []Finding{{Name: "join under systemd", Result: OK, Reason: "`runink join` can make this host a node"}}
	var reasons []string
	for _, problem := range blocking {
		reasons = append(reasons, problem.Message)
		out[0].NextStep = problem.Hint
	}
	if len(reasons) > 0 {
		out[0].Result, out[0].Reason = Lacking, strings.Join(reasons, "; ")
	}
	for _, problem := range warnings {
		out = append(out, Finding{Name: problem.Name, Result: Unknown, Reason: problem.Message, NextStep: problem.Hint})
	}
	return out
}

func kernelRelease() string {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return ""
	}
	return unix.ByteSliceToString(u.Release[:])
}

func checkKernel(release string) Finding {
	c := Finding{Name: "kernel", Result: OK, Reason: "Linux " + release}
	switch old, err := host.OldKernel(release); {
	case err != nil:
		c.Result, c.Reason, c.NextStep = Unknown, err.Error(), "use Linux 5.14 or later"
	case old:
		c.Result, c.NextStep = Lacking, "upgrade to Linux 5.14 or later, which introduced cgroup.kill"
	}
	return c
}

// checkKernelConfig checks the kernel configuration, which it reads from the standard locations under root.
func checkKernelConfig(root, release string) Finding {
	c := Finding{Name: "kernel options", Result: Unknown, NextStep: "install the configuration of the running kernel as /boot/config-" + release}
	text, configFile, err := kernelConfig(root, release)
	if err != nil {
		c.Reason = err.Error()
		return c
	}
	var hostOptions []kconfig.Option
	for _, o := range kconfig.Required() {
		if o.Host {
			hostOptions = append(hostOptions, o)
		}
	}
	if missing := kconfig.Missing(text, hostOptions); len(missing) > 0 {
		c.Result, c.Reason, c.NextStep = Lacking, strings.Join(missing, ", "), "boot a kernel with these options, such as the Debian 12 kernel"
		return c
	}
	c.Result, c.Reason = OK, fmt.Sprintf("the %d options that slices need are set in %s", len(hostOptions), configFile)
	return c
}

// maxKernelConfig is the size limit for a kernel configuration. A real one is about 300 KB.
const maxKernelConfig = 8 << 20

func kernelConfig(root, release string) (text, configFile string, err error) {
	configFile = "/proc/config.gz"
	if f, err := os.Open(filepath.Join(root, configFile)); err == nil {
		defer f.Close()
		z, err := gzip.NewReader(f)
		if err != nil {
			return "", "", errs.E(errs.Corrupt, "", "%s: %w", configFile, err)
		}
		data, err := io.ReadAll(io.LimitReader(z, maxKernelConfig))
		return string(data), configFile, err
	}
	configFile = "/boot/config-" + release
	data, err := os.ReadFile(filepath.Join(root, configFile))
	if errors.Is(err, fs.ErrNotExist) {
		err = errs.E(errs.NotFound, "", "neither /proc/config.gz nor %s exists", configFile)
	}
	return string(data), configFile, err
}

// checkIsolation runs the keeper's own isolation checks.
func checkIsolation() []Finding {
	gaps, err := keeper.CheckIsolation(keeper.Config{CgroupRoot: nodecfg.CgroupHerds, Watchdog: keeper.OnAppliance(), WatchdogLock: nodecfg.WatchdogLock})
	if err != nil {
		return []Finding{findingFromError("isolation of slices", "", err)}
	}
	return isolationChecks(gaps, os.Geteuid() == 0, host.LocalSystemd().Installed())
}

// isolationChecks returns one finding per isolation guarantee. gaps lists the guarantees that the keeper cannot
// enforce. joined is true on a regular host that has joined a cluster.
func isolationChecks(gaps []keeper.IsolationGap, isRoot, joined bool) []Finding {
	watchdogReason := "PID 1 is Runink"
	if joined {
		watchdogReason = "runink-watchdog.service is running"
	}
	out := []Finding{{Name: "user namespaces", Result: OK, Reason: "supported by the kernel"}}
	gapByFeature := map[string]keeper.IsolationGap{}
	for _, gap := range gaps {
		gapByFeature[gap.Feature] = gap
	}
	for _, p := range []struct{ name, feature, okReason string }{
		{"cgroup v2", "cgroup", "mounted, and this user can create cgroups"},
		{"CPU limits", "cpu", "cpu controller available"},
		{"memory limits", "memory", "memory controller available"},
		{"process limits", "pids", "pids controller available"},
		{"killing a slice whole", "kill", "cgroup.kill"},
		{"a user for each slice", "users", "running as root, with enough user IDs"},
		{"a network for each slice", "network", "root can create network links"},
		{"fencing past the keeper", "watchdog", watchdogReason},
	} {
		c := Finding{Name: p.name, Result: OK, Reason: p.okReason}
		_, noCgroups := gapByFeature["cgroup"]
		gap, hasGap := gapByFeature[p.feature]
		switch {
		case hasGap && !isRoot && (p.feature == "users" || p.feature == "network" || p.feature == "cgroup"):
			c.Result, c.Reason, c.NextStep = Unknown, "the keeper runs as root, but this user is not root", "run doctor as root"
		case hasGap && p.feature == "watchdog" && !joined: // a host that has not joined runs no slices, so it needs no watchdog
			c.Result, c.Reason, c.NextStep = Unknown, "this machine is not a node", "`runink join` installs the watchdog along with the node"
		case hasGap:
			c.Result, c.Reason, c.NextStep = Lacking, gap.Message, gap.Hint
		case noCgroups && (p.feature == "cpu" || p.feature == "memory" || p.feature == "pids" || p.feature == "kill"):
			c.Result, c.Reason = Unknown, "cannot be checked without cgroup v2"
		}
		out = append(out, c)
	}
	return out
}

// checkNetwork tries the operations that package netpol needs, in a separate network namespace.
func checkNetwork() []Finding {
	a, err := netpol.ProbeWithoutLoading("/")
	if err != nil {
		reason, hint := err.Error(), errs.HintOf(err)
		return []Finding{
			{Name: "nftables", Result: Unknown, Reason: reason, NextStep: hint},
			{Name: "WireGuard", Result: Unknown, Reason: reason, NextStep: hint},
		}
	}
	nft := findingFromError("nftables", "supported by the kernel", a.NFTables)
	if nft.Result != OK {
		nft.NextStep = "load the nf_tables module, which is required to isolate slices from each other"
	}
	wg := findingFromError("WireGuard", "supported by the kernel", a.WireGuard)
	if wg.Result != OK {
		wg.NextStep = "load the wireguard module, which is required for connections between slices on different nodes"
	}
	return []Finding{nft, wg}
}

// checkClock asks the kernel whether its clock is synchronised (adjtimex(2), STA_UNSYNC). Fencing depends only on
// the clock rate, but certificate validation depends on the time of day.
func checkClock() Finding {
	var tx unix.Timex // Modes is 0, so the call is read-only
	state, err := unix.Adjtimex(&tx)
	return clockCheck(state, tx.Status, err, time.Now())
}

func clockCheck(state int, status int32, err error, now time.Time) Finding {
	c := Finding{Name: "clock", Result: Unknown, NextStep: "start a time service: systemd-timesyncd or chrony"}
	switch {
	case err != nil:
		c.Reason = "adjtimex: " + err.Error()
	case state == unix.TIME_ERROR || status&unix.STA_UNSYNC != 0:
		c.Reason = "not synchronised, according to the kernel; the time is " + now.UTC().Format(time.RFC3339)
	default:
		c.Result, c.Reason, c.NextStep = OK, "synchronised by a time service", ""
	}
	return c
}

// minGoVersion is the oldest Go version that can compile bundles. It is the version that the sdk module requires.
var minGoVersion = [2]int{1, 27}

// checkPipelines checks for the tools that the pipeline compiler runs.
func checkPipelines(ctx context.Context) []Finding {
	goCheck := Finding{Name: "Go", Result: Lacking, NextStep: fmt.Sprintf("install Go %d.%d or later (https://go.dev/dl) and add it to $PATH", minGoVersion[0], minGoVersion[1])}
	switch out, err := versionOutput(ctx, "go", "env", "GOVERSION"); {
	case errors.Is(err, exec.ErrNotFound):
		goCheck.Reason = "go not found in $PATH; pipelines with Go steps cannot be checked or built"
	case err != nil:
		goCheck.Reason = err.Error()
	default:
		goCheck = goVersionCheck(goCheck, strings.TrimSpace(out))
	}
	engine := Finding{Name: "engine", Result: OK}
	self, err := os.Executable()
	switch {
	case err != nil:
		engine.Result, engine.Reason = Unknown, err.Error()
	default:
		engine.Reason = release.EngineOf(self)
		for _, file := range []string{engine.Reason, nodecfg.NetEngine(engine.Reason)} {
			if _, err := os.Stat(file); err != nil {
				engine.Result, engine.Reason = Unknown, "cannot find "+file
				engine.NextStep = "install a Runink package or run `make build` to get both engines; nodes have their own"
				break
			}
		}
	}
	return []Finding{goCheck, engine}
}

func goVersionCheck(c Finding, version string) Finding {
	c.Reason = version
	m := regexp.MustCompile(`^go(\d+)\.(\d+)`).FindStringSubmatch(version)
	if m == nil { // a development version
		c.Result, c.Reason = Unknown, strconv.Quote(version)+" is not a release version"
		return c
	}
	major, err1 := strconv.Atoi(m[1])
	minor, err2 := strconv.Atoi(m[2])
	if err1 == nil && err2 == nil && (major > minGoVersion[0] || major == minGoVersion[0] && minor >= minGoVersion[1]) {
		c.Result, c.NextStep = OK, ""
	}
	return c
}

// checkMachines checks the requirements of the virtual machines that this project's make targets start.
func checkMachines(ctx context.Context) []Finding {
	qemu := "qemu-system-x86_64"
	c := Finding{Name: "QEMU", Result: Lacking, NextStep: "run apt-get install qemu-system-x86, or make setup"}
	switch out, err := versionOutput(ctx, qemu, "--version"); {
	case errors.Is(err, exec.ErrNotFound):
		c.Reason = "cannot find " + qemu + " in $PATH"
	case err != nil:
		c.Reason = err.Error()
	default:
		first, _, _ := strings.Cut(out, "\n")
		c.Result, c.Reason, c.NextStep = OK, first, ""
	}
	return []Finding{c, kvmCheck("/")}
}

// kvmCheck checks for KVM. A missing KVM is not a failure, because emulation also works.
func kvmCheck(root string) Finding {
	c := Finding{Name: "KVM", Result: Unknown, NextStep: "without KVM, virtual machines are emulated and run ten times slower"}
	cpu, err := os.ReadFile(filepath.Join(root, "/proc/cpuinfo"))
	switch {
	case err != nil:
		c.Reason = err.Error()
	case !bytes.Contains(cpu, []byte("vmx")) && !bytes.Contains(cpu, []byte("svm")):
		c.Reason = "the CPU reports neither vmx nor svm"
	default:
		f, err := os.OpenFile(filepath.Join(root, "/dev/kvm"), os.O_RDWR, 0)
		if err != nil {
			c.Reason = err.Error()
			break
		}
		f.Close()
		c.Result, c.Reason, c.NextStep = OK, "/dev/kvm is accessible and the CPU supports virtualisation ("+runtime.GOARCH+")", ""
	}
	return c
}

// versionOutput runs a program that only prints its version, and returns the output.
func versionOutput(ctx context.Context, name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, name, args...).Output()
	return string(out), err
}
