package namespaces

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/google/uuid"
	"github.com/vishvananda/netlink"

	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/netpol"
)

// Program is the path of a runink binary. The built-in engines must be in the same directory.
type Program string

// Components of a node, in the order in which PID 1 starts them.
const (
	Keeper = "keeper"
	Server = "server"
	Agent  = "agent"
)

// Tunnel is the userspace WireGuard implementation, which lets jobs span nodes even if the kernel has no WireGuard.
// The agent adopts its device.
const Tunnel = "wireguard-go"

// Node is one machine. Its methods are not safe for concurrent use.
type Node struct {
	Name    string
	Address netip.Addr
	Config  nodecfg.Config // takes effect at the next Start
	Program Program        // takes effect at the next Start
	Jobs    bool           // whether the agent runs batch jobs; takes effect at the next Start
	// SubmitOnly makes a node with Jobs run only an agent that serves the Slurm commands. Set it before the first Boot.
	SubmitOnly bool

	c          *Cluster
	dir        string // logs and the sources of the node's mounts
	cgroup     string
	cpuGroup   string    // "" unless Config.CPUGroups is set
	holder     *exec.Cmd // keeps the namespaces alive
	components map[string]*component
	port       netlink.Link // the bridge's end of the node's veth pair
}

// component is a running component process.
type component struct {
	cmd  *exec.Cmd
	done chan struct{}
}

// droppedCapabilities lists the capabilities that would let a node set this machine's clock, load kernel modules or
// reboot the machine.
const droppedCapabilities = "-sys_time,-sys_module,-sys_boot,-sys_rawio"

// mounts is the script that sets up a node's mount namespace. cgroup v2 has one hierarchy for the whole machine, so
// each node gets its own directory in it.
//
// The node's boot ID is bind-mounted over a file in /proc. A user namespace may mount procfs only if a fully visible
// instance exists, so the script mounts a second procfs at /run/proc.
const mounts = `set -e
mount --make-rprivate /
mount -t tmpfs -o mode=755 tmpfs /run
mkdir /run/runink /run/cgroup
mount -t cgroup2 cgroup2 /run/cgroup || true
mkdir -p "/run/cgroup/$2"
mount -t tmpfs -o mode=755 tmpfs /var/lib
mkdir /var/lib/runink
mount -t tmpfs -o "mode=700,size=$1" tmpfs /var/lib/runink
touch /run/boot_id
mkdir /run/proc
mount -t proc proc /run/proc
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
hostname "$3"
if [ -e /dev/fuse ]; then mknod -m 666 /run/fuse c 10 229; mount --bind /run/fuse /dev/fuse; fi
{ echo 127.0.0.1 localhost; echo ::1 localhost; for i in $(seq 30); do echo 10.77.0.$i n$i; done; } >/run/hosts
chmod 644 /run/hosts
mount --bind /run/hosts /etc/hosts
`

// command returns a command that runs in the node's namespaces.
func (n *Node) command(ctx context.Context, args ...string) *exec.Cmd {
	enter := []string{"--target", strconv.Itoa(n.holder.Process.Pid), "--mount", "--net", "--uts", "--", "setpriv", "--bounding-set", droppedCapabilities, "--"}
	cmd := exec.CommandContext(ctx, "nsenter", append(enter, args...)...)
	cmd.Env = append(os.Environ(), clockEnv+"="+n.clockFile())
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// Shell returns a command that runs a shell command line on the node, as the given user and in dir.
func (n *Node) Shell(ctx context.Context, uid, gid int, dir, line string) *exec.Cmd {
	return n.command(ctx, "setpriv", "--reuid", strconv.Itoa(uid), "--regid", strconv.Itoa(gid), "--clear-groups", "env", "--chdir", dir, "bash", "-c", line)
}

// create sets up the machine's namespaces, disk and network link.
func (n *Node) create(ctx context.Context, disk string, number int) error {
	if err := os.MkdirAll(n.dir, 0o755); err != nil {
		return err
	}
	if err := n.SetClock(0); err != nil {
		return err
	}
	n.holder = exec.Command("sleep", "infinity")
	n.holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWUTS, Pdeathsig: syscall.SIGKILL}
	if err := n.holder.Start(); err != nil {
		return err
	}
	n.cgroup = fmt.Sprintf("testcluster-%d-%s", os.Getpid(), n.Name)
	if out, err := n.command(ctx, "sh", "-c", mounts, "mounts", disk, n.cgroup, n.Name).CombinedOutput(); err != nil {
		return fmt.Errorf("set up the mounts of %s: %w\n%s", n.Name, err, out)
	}
	name := fmt.Sprintf("port%d", number)
	veth := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: name}, PeerName: "eth0", PeerNamespace: netlink.NsPid(n.holder.Process.Pid)}
	if err := netlink.LinkAdd(veth); err != nil {
		return fmt.Errorf("create the veth pair of %s: %w", n.Name, err)
	}
	bridge, err := netlink.LinkByName(lan)
	if err != nil {
		return err
	}
	if n.port, err = netlink.LinkByName(name); err != nil {
		return err
	}
	if err := errors.Join(netlink.LinkSetMaster(n.port, bridge), netlink.LinkSetUp(n.port)); err != nil {
		return err
	}
	return n.Renumber(ctx, n.Address)
}

// Renumber replaces the node's address. Its components use the new one after the next Boot.
func (n *Node) Renumber(ctx context.Context, address netip.Addr) error {
	n.Address = address
	const up = "ip link set lo up && ip link set eth0 up && ip -4 address flush dev eth0 && ip address add \"$1\" dev eth0"
	if out, err := n.command(ctx, "sh", "-c", up, "up", n.Address.String()+"/24").CombinedOutput(); err != nil {
		return fmt.Errorf("configure the network of %s: %w\n%s", n.Name, err, out)
	}
	return nil
}

// Plug connects or disconnects the node's network link.
func (n *Node) Plug(connected bool) error {
	if connected {
		return netlink.LinkSetUp(n.port)
	}
	return netlink.LinkSetDown(n.port)
}

// root translates a path in the node's file system to a path that this process can open.
func (n *Node) root(path string) string {
	return filepath.Join(fmt.Sprintf("/proc/%d/root", n.holder.Process.Pid), path)
}

// Boot starts the node the way PID 1 does: the node joins the cluster if it has a token or an identity, and then
// starts its components. Runtime state in /run is cleared, as after a reboot.
func (n *Node) Boot(ctx context.Context) error {
	if err := os.RemoveAll(n.root("/run/runink")); err != nil {
		return err
	}
	if err := os.WriteFile(n.root("/run/boot_id"), []byte(uuid.NewString()+"\n"), 0o444); err != nil {
		return err
	}
	if err := nodecfg.Save(n.root(nodecfg.ConfigFile), n.Config); err != nil {
		return err
	}
	if err := nodecfg.SaveNet(n.root(nodecfg.NetFile), nodecfg.NetState{Ready: true, Addresses: []nodecfg.NetAddress{
		{Interface: "eth0", Address: netip.PrefixFrom(n.Address, 24), Source: "static"},
	}}); err != nil {
		return err
	}
	if !n.Config.AwaitsBootstrap() {
		join := n.command(ctx, string(n.Program), "join", "--units=false")
		if out, err := join.CombinedOutput(); err != nil {
			return fmt.Errorf("%s failed to join: %w\n%s", n.Name, err, out)
		}
	}
	for _, name := range []string{Keeper, Server, Agent} {
		if name == Server && !n.Config.Role.Control() || name != Server && !n.Config.Role.Worker() || name == Keeper && n.SubmitOnly {
			continue
		}
		if err := n.Start(name); err != nil {
			return err
		}
	}
	return nil
}

// Start starts a component that is not running.
func (n *Node) Start(name string) error {
	args := []string{string(n.Program), name}
	switch name {
	case Keeper:
		args = append(args, "--unenforced", "--watchdog=false", "--cgroup-root", "/run/cgroup/"+n.cgroup+"/herds")
	case Agent:
		args = append(args, "--unenforced", "--engine", filepath.Join(filepath.Dir(string(n.Program)), "runink-engine"))
		if n.SubmitOnly {
			args = append(args, "--jobs", "--settings", n.Settings(), "--submit-only")
		} else if n.Jobs {
			args = append(args, "--jobs", "--settings", n.Settings())
			if err := n.startTunnel(); err != nil {
				return err
			}
		}
	}
	return n.run(name, args)
}

// startTunnel starts the tunnel if necessary and waits until the node has a WireGuard device.
func (n *Node) startTunnel() error {
	if n.command(context.Background(), "ip", "link", "show", netpol.WireGuardDevice).Run() == nil {
		return nil
	}
	if err := n.run(Tunnel, []string{Tunnel, "--foreground", netpol.WireGuardDevice}); err != nil {
		return err
	}
	for n.Running(Tunnel) {
		if _, err := os.Stat(n.root("/run/wireguard/" + netpol.WireGuardDevice + ".sock")); err == nil {
			return nil
		}
		time.Sleep(10 * time.Millisecond)
	}
	return fmt.Errorf("%s on %s exited: %s", Tunnel, n.Name, n.tail(Tunnel))
}

func (n *Node) run(name string, args []string) error {
	log, err := os.OpenFile(n.Log(name), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	p := &component{cmd: n.command(context.Background(), args...), done: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = log, log
	if err := p.cmd.Start(); err != nil {
		return err
	}
	go func() {
		defer close(p.done)
		_ = p.cmd.Wait() // the log shows why it exited, and Running reports that it did
	}()
	n.components[name] = p
	if n.cpuGroup != "" {
		return n.writeCPUGroup("cgroup.procs", p.cmd.Process.Pid)
	}
	return nil
}

// Settings returns the directory that stands in for a host's /etc/runink.
func (n *Node) Settings() string { return n.dir }

// Log returns the path of a component's log file, which is kept across restarts.
func (n *Node) Log(name string) string { return filepath.Join(n.dir, name+".log") }

// Running reports whether a component is running.
func (n *Node) Running(name string) bool {
	p := n.components[name]
	if p == nil {
		return false
	}
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Signal sends a signal to a component. For SIGKILL and SIGTERM, it waits for the component to exit.
func (n *Node) Signal(name string, s syscall.Signal) error {
	p := n.components[name]
	if p == nil {
		return fmt.Errorf("%s is not running %s", n.Name, name)
	}
	if err := p.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	if s != syscall.SIGKILL && s != syscall.SIGTERM {
		return nil
	}
	select {
	case <-p.done:
		delete(n.components, name)
		return nil
	case <-time.After(time.Minute):
		return fmt.Errorf("the %s on %s did not exit", name, n.Name)
	}
}

// PowerOff kills all of the node's processes immediately. The disk is preserved.
func (n *Node) PowerOff() error { return n.stopAll(syscall.SIGKILL) }

// Shutdown stops the node gracefully, as PID 1 does.
func (n *Node) Shutdown() error { return n.stopAll(syscall.SIGTERM) }

func (n *Node) stopAll(s syscall.Signal) error {
	var all error
	for _, name := range []string{Agent, Server, Keeper} {
		if n.components[name] != nil {
			all = errors.Join(all, n.Signal(name, s))
		}
	}
	return errors.Join(all, n.KillSlices())
}

// KillSlices kills any slices that the keeper left behind, as powering off the machine would.
func (n *Node) KillSlices() error {
	err := os.WriteFile(n.root("/run/cgroup/"+n.cgroup+"/cgroup.kill"), []byte("1"), 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil // the kernel has no cgroup.kill, or no slice has run yet
	}
	return err
}

// Files counts the files older than age under one of the node's directories.
func (n *Node) Files(dir string, age time.Duration) (files int64, err error) {
	err = filepath.Walk(n.root(dir), func(_ string, info os.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() && time.Since(info.ModTime()) > age {
			files++
		}
		if errors.Is(err, os.ErrNotExist) {
			return nil
		}
		return err
	})
	return files, err
}

// PID returns the process ID of a running component.
func (n *Node) PID(name string) int { return n.components[name].cmd.Process.Pid }

// Memory returns a component's resident memory in bytes, excluding file-backed pages.
func (n *Node) Memory(name string) (int64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID(name)))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	var kib int64
	_, err = fmt.Sscan(rest, &kib)
	return kib << 10, err
}

// NewDisk wipes the disk of a node that is powered off.
func (n *Node) NewDisk() error {
	entries, err := os.ReadDir(n.root(nodecfg.StateDir))
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(n.root(filepath.Join(nodecfg.StateDir, e.Name()))))
	}
	return err
}

// CopyState copies the named files and directories from the node's disk.
func (n *Node) CopyState(dstDir string, names ...string) error {
	for _, name := range names {
		if out, err := exec.Command("cp", "--archive", n.root(filepath.Join(nodecfg.StateDir, name)), dstDir).CombinedOutput(); err != nil {
			return fmt.Errorf("copy %s from %s: %w\n%s", name, n.Name, err, out)
		}
	}
	return nil
}

// WalkFiles calls visit for each file that the node wrote, including its disk contents and component logs.
func (n *Node) WalkFiles(visit func(name string, content []byte)) error {
	for _, dir := range []string{n.root(nodecfg.StateDir), n.dir} {
		if err := filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
			if err != nil || !e.Type().IsRegular() {
				return err
			}
			content, err := os.ReadFile(path)
			if err == nil {
				visit(strings.TrimPrefix(path, dir), content)
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

// EditFiles rewrites each file under a directory of the node's disk.
func (n *Node) EditFiles(dir string, edit func(content []byte) []byte) error {
	return filepath.WalkDir(n.root(filepath.Join(nodecfg.StateDir, dir)), func(path string, e os.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(path, edit(content), 0)
	})
}

// FillDisk fills the node's disk until only freeBytes remain. FreeDisk undoes this.
func (n *Node) FillDisk(freeBytes int64) error {
	var st syscall.Statfs_t
	if err := syscall.Statfs(n.root(nodecfg.StateDir), &st); err != nil {
		return err
	}
	size := int64(st.Bavail)*st.Bsize - freeBytes
	if size <= 0 {
		return nil
	}
	f, err := os.OpenFile(n.root(nodecfg.StateDir+"/ballast"), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	end, err := f.Seek(0, io.SeekEnd)
	return errors.Join(err, syscall.Fallocate(int(f.Fd()), 0, end, size), f.Close())
}

// FreeDisk removes the file that FillDisk wrote.
func (n *Node) FreeDisk() error { return os.RemoveAll(n.root(nodecfg.StateDir + "/ballast")) }

// destroy stops the machine and releases its resources.
func (n *Node) destroy() error {
	if n.holder == nil || n.holder.Process == nil {
		return nil
	}
	err := n.PowerOff()
	if n.components[Tunnel] != nil {
		err = errors.Join(err, n.Signal(Tunnel, syscall.SIGKILL))
	}
	if n.cgroup != "" {
		err = errors.Join(err, removeGroups(n.root("/run/cgroup/"+n.cgroup)))
	}
	if n.cpuGroup != "" {
		err = errors.Join(err, removeGroups(n.cpuGroup))
	}
	if n.port != nil { // the kernel is slow to remove the links of a destroyed namespace
		err = errors.Join(err, netlink.LinkDel(n.port))
	}
	err = errors.Join(err, n.holder.Process.Kill())
	_ = n.holder.Wait() // killed
	return err
}

// removeGroups removes a cgroup tree, deepest first. It removes only directories, because the files belong to the
// kernel.
func removeGroups(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var all error
	for _, e := range entries {
		if e.IsDir() {
			all = errors.Join(all, removeGroups(filepath.Join(dir, e.Name())))
		}
	}
	for range 50 { // the cgroup's last process may still be exiting
		if err = syscall.Rmdir(dir); !errors.Is(err, syscall.EBUSY) {
			break
		}
		time.Sleep(20 * time.Millisecond)
	}
	return errors.Join(all, err)
}

// tail returns the last lines of a component's log, for use in errors.
func (n *Node) tail(name string) string {
	data, err := os.ReadFile(n.Log(name))
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(data)), "\n")
	return strings.Join(lines[max(0, len(lines)-15):], "\n")
}
