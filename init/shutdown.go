package pid1

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/init/bootdisk"
	"github.com/runink/runink/internal/node/crash"
	"github.com/runink/runink/internal/node/nodecfg"
)

// A shutdownAction is what the machine does at the end of a shutdown.
type shutdownAction string

const (
	powerOff shutdownAction = "power off"
	reboot   shutdownAction = "reboot"
)

// A shutdownRequest requests a graceful shutdown. The reason is shown on the console.
type shutdownRequest struct {
	action shutdownAction
	reason string
}

// shutdownTimeout limits a graceful shutdown, before time scaling. When it expires, the machine powers off or
// reboots regardless of its state.
const shutdownTimeout = 45 * time.Second

// requestShutdown requests a graceful shutdown. Only the first request takes effect.
func (m *machine) requestShutdown(r shutdownRequest) {
	select {
	case m.shutdownRequests <- r:
	default:
	}
}

// watchSignals converts signals into shutdown requests. Only root processes and the kernel (for Ctrl-Alt-Del) can
// signal PID 1.
func (m *machine) watchSignals(ctx context.Context) {
	sigs := make(chan os.Signal, 4)
	signal.Notify(sigs, unix.SIGTERM, unix.SIGINT, nodecfg.SignalReboot, nodecfg.SignalPowerOff)
	// A hangup or a broken console must not terminate PID 1.
	signal.Ignore(unix.SIGHUP, unix.SIGPIPE)
	defer signal.Stop(sigs)
	for {
		select {
		case s := <-sigs:
			switch s {
			case unix.SIGTERM:
				m.requestShutdown(shutdownRequest{powerOff, "SIGTERM"})
			case unix.SIGINT:
				m.requestShutdown(shutdownRequest{reboot, "Ctrl-Alt-Del"})
			case nodecfg.SignalReboot:
				m.requestShutdown(shutdownRequest{reboot, "requested by the node"})
			case nodecfg.SignalPowerOff:
				m.requestShutdown(shutdownRequest{powerOff, "requested by the node"})
			}
		case <-ctx.Done():
			return
		}
	}
}

// stopAll stops the services in an order that loses no information. The agent drains first, while the server can
// still receive its reports. stopAll then stops the server, any remaining slices, the keeper (which records the
// slices' exits), and finally the network. It also starts the shutdown timer, which halts the machine on expiry.
func (m *machine) stopAll(req shutdownRequest, live map[string]*runningService) {
	m.log.Info("ending", "action", req.action, "why", req.reason)
	limit := m.scaled(shutdownTimeout)
	time.AfterFunc(limit, func() {
		m.con.printf("graceful shutdown took longer than %s", limit)
		m.halt(req)
	})
	for _, name := range []string{netbootComponent, "agent", "join", "server"} {
		live[name].stop()
	}
	if live["keeper"] != nil {
		if err := killGroup(context.Background(), nodecfg.CgroupHerds, m.scaled(killDeadline)); err != nil {
			m.log.Error("slices survived the kill", "err", err)
		}
		// The daemons of extensions outlive the agent, and keep files on the state disk open.
		if err := killGroup(context.Background(), nodecfg.CgroupDaemons, m.scaled(killDeadline)); err != nil {
			m.log.Error("daemons survived the kill", "err", err)
		}
	}
	for _, name := range []string{"keeper", "netd"} {
		live[name].stop()
	}
}

// finishShutdown waits for PID 1's goroutines, unmounts the state disk and halts the machine. It does not return.
func (m *machine) finishShutdown(req shutdownRequest) {
	done := make(chan struct{})
	go func() {
		m.goroutines.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(m.scaled(2 * time.Second)):
		m.log.Warn("a goroutine of PID 1 did not stop")
	}
	if err := m.saveTime(); err != nil {
		m.log.Warn("cannot save the time", "err", err)
	}
	if err := os.RemoveAll(crash.Running); err != nil {
		m.log.Warn("the next boot will mistake this shutdown for a crash", "err", err)
	}
	m.unmountState()
	m.halt(req)
}

// stop stops a service and waits for it to exit. It does nothing if r is nil.
func (r *runningService) stop() {
	if r == nil {
		return
	}
	r.cancel()
	<-r.done
}

// unmountState syncs and unmounts the state disk. If the disk is still in use, it is remounted read-only, which also
// leaves the file system clean.
func (m *machine) unmountState() {
	unix.Sync()
	err := unix.Unmount(nodecfg.StateDir, 0)
	if err == nil {
		return
	}
	m.log.Warn("state disk is busy; remounting it read-only", "err", err, "alive", strings.Join(liveProcesses(), ","))
	if err := unix.Mount("", nodecfg.StateDir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		m.log.Error("state disk was not cleanly unmounted; its journal will repair it", "err", err)
	}
}

// liveProcesses lists all remaining processes except this one.
func liveProcesses() []string {
	var list []string
	dirs, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	for _, d := range dirs {
		exe, err := os.Readlink("/proc/" + d.Name() + "/exe")
		if err == nil && d.Name() != "1" && d.Name() != "self" && d.Name() != "thread-self" {
			list = append(list, d.Name()+":"+exe)
		}
	}
	return list
}

// halt powers off or reboots the machine. It does not return.
func (m *machine) halt(req shutdownRequest) {
	if m.haltHook != nil {
		m.haltHook(req)
		return
	}
	m.con.printf("end: %s (%s)", req.action, req.reason)
	m.con.flush(2 * time.Second)
	writeCoverage()
	unix.Sync()
	cmd := unix.LINUX_REBOOT_CMD_RESTART
	if req.action == powerOff {
		cmd = unix.LINUX_REBOOT_CMD_POWER_OFF
	}
	if req.action == reboot && bootdisk.Loaded() { // an upgrade has staged an image for kexec
		fmt.Fprintf(os.Stderr, "runink: the new image did not start: %v\n", unix.Reboot(unix.LINUX_REBOOT_CMD_KEXEC))
	}
	err := unix.Reboot(cmd)
	fmt.Fprintf(os.Stderr, "runink: reboot(2): %v\n", err)
	os.Exit(70)
}

// rebootNow reboots immediately, without a graceful shutdown or a sync. It is called when a process that should be
// dead is still alive and could write data at any moment. The file system journal and Barn's log are designed to
// survive such a reboot.
func (m *machine) rebootNow(reason string) {
	fmt.Fprintf(os.Stderr, "\nrunink: REBOOT NOW: %s\n", reason)
	recordRebootReason(reason)
	writeCoverage()
	err := unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART)
	fmt.Fprintf(os.Stderr, "runink: reboot(2): %v\n", err)
	os.Exit(70)
}
