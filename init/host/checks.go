package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// Problem describes a requirement that a host does not meet, and how to fix it.
type Problem struct {
	Name    string // short name of the check
	Message string // what is missing, or which guarantee is not enforced and why
	Hint    string // the next step
}

// SubmitOnlyProblems returns the reasons why the host cannot even be a node that runs no slices. root is the host's root
// directory.
func SubmitOnlyProblems(root string) []Problem {
	if _, err := os.Stat(filepath.Join(root, "/run/systemd/system")); err != nil {
		return []Problem{{
			"systemd", "this host's init process is not systemd (sd_booted(3))",
			"run `runink join --units=false`, then start the agent, keeper and watchdog with this host's init system",
		}}
	}
	return nil
}

// BlockingProblems returns the reasons why the host cannot be a node. root is the host's root directory, normally "/". It
// only reads files.
func BlockingProblems(root string) []Problem {
	out := SubmitOnlyProblems(root)
	add := func(name, hint, format string, args ...any) {
		out = append(out, Problem{name, fmt.Sprintf(format, args...), hint})
	}
	hostPath := func(name string) string { return filepath.Join(root, name) }

	if b, err := os.ReadFile(hostPath("/run/systemd/container")); err == nil {
		add("machine", "join the host machine instead, or use a virtual machine",
			"this is a container (%s): it cannot reboot the machine, which fencing requires", strings.TrimSpace(string(b)))
	}
	out = append(out, cgroupProblems(hostPath)...)
	release := readLine(hostPath("/proc/sys/kernel/osrelease"))
	if old, err := OldKernel(release); err != nil || old {
		add("kernel", fmt.Sprintf("boot Linux %d.%d or later, as shipped with Debian 12", oldestKernel[0], oldestKernel[1]),
			"the kernel is %q, but cgroup.kill, which kills all processes of a slice, requires %d.%d", release, oldestKernel[0], oldestKernel[1])
	}
	if n := readLine(hostPath("/proc/sys/user/max_user_namespaces")); n == "0" {
		add("user namespaces", "run sysctl user.max_user_namespaces=15000, and add the setting to /etc/sysctl.d to make it permanent",
			"user namespaces are disabled (user.max_user_namespaces is 0)")
	} else if _, err := os.Lstat(hostPath("/proc/self/ns/user")); err != nil {
		add("user namespaces", "boot a kernel with CONFIG_USER_NS", "the kernel does not support user namespaces")
	}
	if v := readLine(hostPath("/proc/sys/net/ipv6/conf/all/disable_ipv6")); v != "0" {
		add("IPv6", "run sysctl net.ipv6.conf.all.disable_ipv6=0, and remove ipv6.disable=1 from the kernel command line",
			"IPv6 is disabled, but slices only have IPv6 addresses")
	}
	return out
}

func cgroupProblems(hostPath func(string) string) []Problem {
	const name, hint = "cgroup v2", "boot with systemd.unified_cgroup_hierarchy=1 and without SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE on the kernel command line"
	controllers, err := os.ReadFile(hostPath("/sys/fs/cgroup/cgroup.controllers"))
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(hostPath("/sys/fs/cgroup/unified/cgroup.controllers")); err == nil {
			return []Problem{{name, "cgroups are in hybrid mode, with all controllers attached to v1: slices would have no limits", hint}}
		}
		return []Problem{{name, "this host has cgroup v1, which can neither limit a slice nor kill all of its processes", hint}}
	}
	if err != nil {
		return []Problem{{name, "cannot read the cgroup controllers: " + err.Error(), hint}}
	}
	var missing []string
	for _, c := range []string{"cpu", "memory", "pids"} {
		if !slices.Contains(strings.Fields(string(controllers)), c) {
			missing = append(missing, c)
		}
	}
	if len(missing) > 0 {
		return []Problem{{name, "cgroup v2 is missing controller " + strings.Join(missing, ", "), "remove cgroup_disable= from the kernel command line, and check that no cgroup v1 mount is using the controller"}}
	}
	return nil
}

// oldestKernel is the first version with cgroup.kill. Without it, a slice that forks cannot be killed reliably.
var oldestKernel = [2]int{5, 14}

// OldKernel reports whether a kernel release (uname -r) is too old to run slices. It returns an error if release
// cannot be parsed.
func OldKernel(release string) (bool, error) {
	first, rest, ok := strings.Cut(release, ".")
	major, err := strconv.Atoi(first)
	if err != nil || !ok {
		return false, errs.E(errs.Invalid, "read kernel release", "%q is not a kernel version", release)
	}
	end := strings.IndexFunc(rest, func(r rune) bool { return r < '0' || r > '9' })
	if end >= 0 {
		rest = rest[:end]
	}
	minor, err := strconv.Atoi(rest)
	if err != nil {
		return false, errs.E(errs.Invalid, "read kernel release", "%q is not a kernel version", release)
	}
	return major < oldestKernel[0] || major == oldestKernel[0] && minor < oldestKernel[1], nil
}

// UnenforcedGuarantees returns the guarantees that a node on this host enforces only partially. root is the host's root directory.
// The result reflects the current state, and may change while the node runs.
func UnenforcedGuarantees(root string, clockSynchronized bool) []Problem {
	hostPath := func(name string) string { return filepath.Join(root, name) }
	out := []Problem{{
		"a machine of its own", // a released check name of `runink doctor`
		"dedicated machine: on an ordinary host, other root processes can see and stop slices, and share memory and CPUs with them",
		"boot the appliance image if this matters (docs/operate/boot.md)",
	}}
	if !hardwareWatchdog(hostPath("/sys/class/watchdog")) {
		out = append(out, Problem{
			"hardware watchdog",
			"reset of a hung machine: no hardware watchdog is armed",
			"set RuntimeWatchdogSec=60 in /etc/systemd/system.conf so that systemd arms it; if there is no watchdog device, load the chipset's driver",
		})
	}
	if !clockSynchronized {
		out = append(out, Problem{
			"clock",
			"time of day: no time service synchronizes this host's clock, which certificate validation depends on",
			"start systemd-timesyncd or chrony",
		})
	}
	if firewallFlushesRuleset(hostPath) {
		out = append(out, Problem{
			"firewall",
			"uninterrupted default deny: this host's nftables.service flushes the entire ruleset on reload, and the policy is only restored at the next heartbeat",
			"in /etc/nftables.conf, replace \"flush ruleset\" with \"destroy table\" for each table that the file creates",
		})
	}
	return out
}

// hardwareWatchdog reports whether any watchdog device is armed (see "state" in the kernel's watchdog-api).
func hardwareWatchdog(class string) bool {
	states, err := filepath.Glob(filepath.Join(class, "*", "state"))
	if err != nil {
		return false
	}
	for _, f := range states {
		if readLine(f) == "active" {
			return true
		}
	}
	return false
}

// firewallFlushesRuleset reports whether nftables.service is enabled with a configuration that flushes the entire
// ruleset, including Runink's table.
func firewallFlushesRuleset(hostPath func(string) string) bool {
	enabled, err := filepath.Glob(hostPath("/etc/systemd/system/*.wants/nftables.service"))
	if err != nil || len(enabled) == 0 {
		return false
	}
	text, err := os.ReadFile(hostPath("/etc/nftables.conf"))
	if err != nil {
		return false
	}
	for l := range strings.Lines(string(text)) {
		if words := strings.Fields(l); len(words) >= 2 && words[0] == "flush" && strings.TrimSuffix(words[1], ";") == "ruleset" {
			return true
		}
	}
	return false
}

// ClockSynchronized reports whether a time service is synchronizing the kernel's clock (adjtimex(2), STA_UNSYNC).
func ClockSynchronized() bool {
	var tx unix.Timex // with Modes 0, adjtimex only reads
	state, err := unix.Adjtimex(&tx)
	return err == nil && state != unix.TIME_ERROR && tx.Status&unix.STA_UNSYNC == 0
}

// Messages returns the Message of each problem, which is the form that a node reports.
func Messages(problems []Problem) []string {
	var out []string
	for _, p := range problems {
		out = append(out, p.Message)
	}
	return out
}

// CheckProgram rejects a binary that a non-root user could replace, because the units run it as root. The file and
// all of its parent directories must be owned by root and not writable by anyone else. The sticky bit is not
// sufficient, because other users can still create files in such a directory.
func CheckProgram(file string) error {
	const op = "check binary"
	real, err := filepath.EvalSymlinks(file)
	if err != nil {
		return errs.E(errs.NotFound, op, "%w", err).WithHint("install runink, runink-engine and runink-engine-net in /usr/local/bin")
	}
	for p := real; ; p = filepath.Dir(p) {
		info, err := os.Stat(p)
		if err != nil {
			return errs.E(errs.NotFound, op, "%w", err)
		}
		st, ok := info.Sys().(*syscall.Stat_t)
		if !ok || st.Uid != 0 || info.Mode().Perm()&0o022 != 0 {
			return errs.E(errs.Denied, op, "%s is writable by non-root users, but the units would run it as root", p).
				WithHint("run `install -o root -m 0755 runink runink-engine runink-engine-net /usr/local/bin`, then run runink from there")
		}
		if p == "/" {
			return nil
		}
	}
}

// readLine returns the trimmed content of a one-line file, or "" if the file cannot be read.
func readLine(file string) string {
	b, err := os.ReadFile(file)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}
