package pid1

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/u-root/u-root/pkg/watchdog"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/extension"
	"github.com/runink/runink/internal/slicesx"
)

// driverLoader loads the drivers for the machine's devices, based on each device's modalias. It is used only in a
// bare-metal image. Other images have a fixed list of modules.
type driverLoader struct {
	m        *machine
	aliases  moduleAliases
	firmware firmwareIndex
	events   *os.File // netlink socket for the kernel's uevents

	mu        sync.Mutex
	attempted map[string]bool // modules that were loaded or failed to load
}

// loadDevices loads the drivers for all present devices. It also starts listening for devices that appear later,
// either because their bus enumerates slowly or because they are hot-plugged.
//
// It logs a warning if the image has no driver for a disk controller, network card or USB controller, or if the
// image is missing a firmware file that a driver may need.
func (m *machine) loadDevices(ctx context.Context, dir string) error {
	const op = "load drivers"
	text, err := os.ReadFile(filepath.Join(dir, "modules.alias"))
	if os.IsNotExist(err) {
		return nil
	}
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	firmwareText, err := os.ReadFile(filepath.Join(dir, "modules.firmware"))
	if err != nil {
		return errs.E(errs.Corrupt, op, "the image has modules.alias but no firmware index: %w", err).WithHint("rebuild the image: make metal")
	}
	d := &driverLoader{m: m, aliases: readAliases(string(text)), firmware: readFirmware(string(firmwareText)), attempted: map[string]bool{}}
	// Subscribe before scanning, so that a device that appears in between is seen twice instead of being missed.
	if d.events, err = listenUevents(); err != nil {
		return errs.E(errs.Internal, op, "listen for devices: %w", err)
	}
	// A driver can discover more devices, as a bus driver discovers disks. Rescan until no new module is needed.
	for {
		modaliases, err := extension.Modaliases("/sys")
		if err != nil {
			return errs.E(errs.Internal, op, "%w", err)
		}
		var names []string
		for _, a := range modaliases {
			names = append(names, d.aliases.modules(a)...)
		}
		if d.load(names) == 0 {
			break
		}
	}
	if _, err := os.Stat(watchdog.Dev); os.IsNotExist(err) {
		d.load([]string{"softdog"})
	}
	devices, err := pciDevices("/sys")
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	driverless := d.withoutDriver(devices)
	for _, p := range driverless {
		m.log.Warn("the image has no driver for " + p.String())
	}
	for _, n := range d.withoutFirmware(devices) {
		m.log.Warn("the image is missing firmware that "+n.device.String()+" may require",
			"module", n.module, "files", summarizeFiles(n.files), "what_to_do", "if the device does not work, add the file to the image with `make metal FIRMWARE=FOLDER`")
	}
	m.log.Info("drivers loaded", "modules", len(d.attempted), "devices_without", len(driverless))
	m.spawn("devices", func() { d.listen(ctx) })
	return nil
}

// load loads each of the given modules unless it was attempted before. It returns the number of new attempts.
func (d *driverLoader) load(names []string) int {
	d.mu.Lock()
	var pending []string
	for _, n := range names {
		if !d.attempted[n] {
			d.attempted[n] = true
			pending = append(pending, n)
		}
	}
	d.mu.Unlock()
	var g errgroup.Group
	g.SetLimit(4)
	for _, name := range pending {
		g.Go(func() error {
			err := d.m.prober.Probe(name, "")
			// A driver returns ENODEV when it finds that it does not support the device after all.
			if err != nil && !errors.Is(err, unix.ENODEV) {
				d.m.log.Warn("cannot load module", "name", name, "err", err)
			}
			return nil
		})
	}
	// The goroutines log their errors and always return nil.
	_ = g.Wait()
	return len(pending)
}

// pciDevice is a PCI device that a node may depend on.
type pciDevice struct {
	kind, address, alias string
	hasDriver            bool   // a driver is bound to the device
	module               string // module of the bound driver; empty if there is no driver or it is built in
}

func (p pciDevice) String() string {
	return fmt.Sprintf("the %s at %s (%s)", p.kind, p.address, p.alias)
}

// pciDevices returns the PCI devices under sys that a node may depend on (see pciClass).
func pciDevices(sys string) ([]pciDevice, error) {
	paths, err := filepath.Glob(filepath.Join(sys, "bus/pci/devices/*"))
	if err != nil {
		return nil, err
	}
	var list []pciDevice
	for _, p := range paths {
		class, err := os.ReadFile(filepath.Join(p, "class"))
		if err != nil {
			continue // the device was removed
		}
		kind := pciClass(strings.TrimSpace(string(class)))
		alias, err := os.ReadFile(filepath.Join(p, "modalias"))
		if kind == "" || err != nil {
			continue
		}
		d := pciDevice{kind: kind, address: filepath.Base(p), alias: strings.TrimSpace(string(alias))}
		if _, err := os.Lstat(filepath.Join(p, "driver")); err == nil {
			d.hasDriver = true
			if module, err := os.Readlink(filepath.Join(p, "driver/module")); err == nil {
				d.module = filepath.Base(module)
			}
		}
		list = append(list, d)
	}
	return list, nil
}

// withoutDriver returns the devices that have no driver bound and no matching driver in the image.
func (d *driverLoader) withoutDriver(devices []pciDevice) []pciDevice {
	return slicesx.Without(devices, func(p pciDevice) bool {
		return p.hasDriver || len(d.aliases.modules(p.alias)) > 0
	})
}

// The kinds of device for which a warning is logged if firmware is missing. The values are results of pciClass.
const (
	diskController = "disk controller"
	networkCard    = "network card"
)

// pciClass returns the name of a PCI class (PCI Code and ID Assignment) if a node may need devices of that class. It
// returns "" for any other class.
func pciClass(class string) string {
	switch {
	case strings.HasPrefix(class, "0x01"):
		return diskController
	case strings.HasPrefix(class, "0x02"):
		return networkCard
	case strings.HasPrefix(class, "0x0c03"):
		return "USB controller"
	}
	return ""
}

// listenUevents opens the socket on which the kernel announces devices (netlink(7), NETLINK_KOBJECT_UEVENT). It
// joins multicast group 1, which is the kernel's; group 2 is udev's.
func listenUevents() (*os.File, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_KOBJECT_UEVENT)
	if err != nil {
		return nil, err
	}
	// The receive buffer must hold a burst of events while modules are loading.
	err = errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 1<<20),
		unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: 1}))
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "uevents"), nil
}

// listen loads drivers for devices as they appear, until ctx is done.
func (d *driverLoader) listen(ctx context.Context) {
	defer d.events.Close()
	stop := context.AfterFunc(ctx, func() { d.events.Close() })
	defer stop()
	buf := make([]byte, 64<<10)
	for {
		n, fromKernel, err := d.receive(buf)
		switch {
		case ctx.Err() != nil:
			return
		case errors.Is(err, unix.ENOBUFS): // events were lost, so rescan all devices
			modaliases, err := extension.Modaliases("/sys")
			if err != nil {
				d.m.log.Warn("cannot scan devices", "err", err)
			}
			for _, a := range modaliases {
				d.load(d.aliases.modules(a))
			}
		case err != nil:
			d.m.log.Error("cannot receive device events; drivers for hot-plugged devices will not be loaded", "err", err)
			return
		case fromKernel: // ignore events forged by a user-space process
			if a := ueventAlias(buf[:n]); a != "" {
				d.load(d.aliases.modules(a))
			}
		}
	}
}

// receive waits for one uevent.
func (d *driverLoader) receive(buf []byte) (n int, fromKernel bool, err error) {
	raw, err := d.events.SyscallConn()
	if err != nil {
		return 0, false, err
	}
	var from unix.Sockaddr
	var recvErr error
	err = raw.Read(func(fd uintptr) bool {
		n, from, recvErr = unix.Recvfrom(int(fd), buf, 0)
		return !errs.IsAny(recvErr, unix.EAGAIN, unix.EINTR)
	})
	sender, ok := from.(*unix.SockaddrNetlink)
	return n, ok && sender.Pid == 0, cmp.Or(err, recvErr)
}

// ueventAlias returns the modalias from an "add" uevent, or "" for any other event. A uevent is a header followed by
// NUL-separated KEY=VALUE pairs.
func ueventAlias(msg []byte) string {
	var added bool
	var alias string
	for word := range bytes.SplitSeq(msg, []byte{0}) {
		switch key, value, _ := strings.Cut(string(word), "="); key {
		case "ACTION":
			added = value == "add"
		case "MODALIAS":
			alias = value
		}
	}
	if !added {
		return ""
	}
	return alias
}
