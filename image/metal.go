package image

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/mapsx"
)

// metalDrivers lists the drivers in the metal image, grouped by purpose. Each path is a module (.ko) or an entire
// directory, relative to lib/modules/<release>/kernel. PID 1 loads those that match the aliases of the machine's
// devices. Dependencies are included automatically.
//
// The list omits graphics (the firmware's frame buffer and VGA text mode need no driver), sound, wireless, Fibre
// Channel, and file systems that are not used on boot media or state disks.
var metalDrivers = []struct {
	purpose string
	paths   []string
}{
	{"disks", []string{
		"drivers/ata", "drivers/nvme/host", "drivers/scsi", "drivers/message/fusion", "drivers/mmc/core",
		"drivers/mmc/host", "drivers/ufs", "drivers/block/virtio_blk.ko", "drivers/block/xen-blkfront.ko", "drivers/cdrom",
		"drivers/pci/controller", "drivers/block/mtip32xx",
	}},
	{"network", []string{
		"drivers/net/ethernet", "drivers/net/phy", "drivers/net/mdio", "drivers/net/pcs", "drivers/net/usb",
		"drivers/net/hyperv", "drivers/net/vmxnet3", "drivers/net/virtio_net.ko", "drivers/net/xen-netfront.ko",
	}},
	{"usb", []string{
		"drivers/usb/core", "drivers/usb/common", "drivers/usb/host", "drivers/usb/storage",
		"drivers/hid/hid.ko", "drivers/hid/hid-generic.ko", "drivers/hid/usbhid",
	}},
	{"machine", []string{
		"drivers/watchdog", "drivers/char/hw_random", "drivers/char/ipmi", "drivers/char/tpm", "drivers/char/virtio_console.ko",
		"drivers/edac", "drivers/mfd", "drivers/i2c/busses", "drivers/acpi", "drivers/cpufreq", "drivers/thermal", "drivers/virtio", "drivers/hv",
		"drivers/firmware/qemu_fw_cfg.ko", "drivers/input/evdev.ko", "drivers/input/keyboard/atkbd.ko", "drivers/input/serio",
		"net/vmw_vsock", "net/9p", "arch/x86/crypto", "arch/arm64/crypto",
	}},
}

// metalExcluded lists the modules and directories within metalDrivers that are omitted: obsolete buses, Fibre
// Channel, test-only drivers, and watchdogs that would load even without their device.
var metalExcluded = []string{
	"drivers/scsi/scsi_debug.ko", "drivers/scsi/pcmcia", "drivers/scsi/bfa", "drivers/scsi/lpfc", "drivers/scsi/qla2xxx",
	"drivers/scsi/fcoe", "drivers/scsi/bnx2fc", "drivers/scsi/qedf", "drivers/scsi/fnic", "drivers/scsi/libfc", "drivers/scsi/csiostor",
	"drivers/ata/pata_pcmcia.ko", "drivers/net/ethernet/8390/pcnet_cs.ko", "drivers/net/ethernet/8390/axnet_cs.ko",
	"drivers/net/ethernet/3com/3c574_cs.ko", "drivers/net/ethernet/3com/3c589_cs.ko", "drivers/net/ethernet/amd/nmclan_cs.ko",
	"drivers/net/ethernet/smsc/smc91c92_cs.ko", "drivers/net/ethernet/xircom", "drivers/net/ethernet/fujitsu",
	"drivers/usb/host/sl811_cs.ko", "drivers/hv/hv_balloon.ko", "drivers/mmc/host/sdricoh_cs.ko",
}

// metalModules maps the name of each module in metalDrivers to its purpose. files maps module names to paths (see
// moduleFiles).
func metalModules(files map[string]string) map[string]string {
	chosen := map[string]string{}
	inside := func(file, p string) bool { return file == p || strings.HasPrefix(file, p+"/") }
	for name, file := range files {
		file = strings.TrimPrefix(file, "kernel/")
		if slices.ContainsFunc(metalExcluded, func(p string) bool { return inside(file, p) }) {
			continue
		}
		for _, f := range metalDrivers {
			if slices.ContainsFunc(f.paths, func(p string) bool { return inside(file, p) }) {
				chosen[name] = f.purpose
			}
		}
	}
	return chosen
}

// writeModulesAlias writes modules.alias in the format of depmod(8): "alias PATTERN NAME", where PATTERN is an
// fnmatch(3) pattern for a device's modalias. It writes only bus patterns, which contain a colon. The remaining
// aliases are alternative module names, which a node never looks up.
func writeModulesAlias(w io.Writer, mods []Module) error {
	for _, m := range mods {
		for _, a := range slices.Sorted(slices.Values(m.Aliases)) {
			if !strings.Contains(a, ":") || strings.ContainsAny(a, " \n") {
				continue
			}
			if _, err := fmt.Fprintf(w, "alias %s %s\n", a, m.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeModulesFirmware writes modules.firmware, a Runink-specific index of the firmware that is missing from the
// image. Each line has the form "firmware MODULE FILE", and means that the driver or one of its dependencies may
// request the file. PID 1 warns about these files.
func writeModulesFirmware(w io.Writer, mods []Module) error {
	byName := modulesByName(mods)
	for _, m := range mods {
		if !slices.ContainsFunc(m.Aliases, func(a string) bool { return strings.Contains(a, ":") }) {
			continue
		}
		files := slices.Clone(m.Firmware)
		for _, d := range dependenciesOf(m, byName) {
			files = append(files, d.Firmware...)
		}
		slices.Sort(files)
		for _, f := range slices.Compact(files) {
			if _, err := fmt.Fprintf(w, "firmware %s %s\n", m.Name, f); err != nil {
				return err
			}
		}
	}
	return nil
}

// cryptoAliases maps the aliases of the modules in crypto/, such as "crc32c", to module names. Other modules use
// these aliases in their soft dependencies.
func (k *Kernel) cryptoAliases(files map[string]string) (map[string]string, error) {
	moduleByAlias := map[string]string{}
	for name, file := range mapsx.Sorted(files) {
		if path.Dir(filepath.ToSlash(file)) != "kernel/crypto" {
			continue
		}
		m, err := readModule(k.ModDir, file, k.Release)
		if err != nil {
			return nil, err
		}
		for _, a := range m.Aliases {
			if moduleByAlias[a] == "" {
				moduleByAlias[a] = name
			}
		}
	}
	return moduleByAlias, nil
}

// moduleParts returns the total size of the modules in each directory, largest first, with each directory compressed
// separately. It shows developers what takes up the space in an image.
func moduleParts(mods []Module, level int) ([]Part, error) {
	raw := map[string]*bytes.Buffer{}
	count := map[string]int{}
	for _, m := range mods {
		group := moduleGroup(m.Path)
		if raw[group] == nil {
			raw[group] = &bytes.Buffer{}
		}
		raw[group].Write(m.Content)
		count[group]++
	}
	var parts []Part
	for group, data := range raw {
		var packed bytes.Buffer
		if err := Compress(&packed, data.Bytes(), level); err != nil {
			return nil, err
		}
		parts = append(parts, Part{"    " + group, int64(packed.Len()), fmt.Sprintf("compressed, %d modules, %d bytes uncompressed", count[group], data.Len())})
	}
	slices.SortFunc(parts, func(a, b Part) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Name, b.Name))
	})
	return parts, nil
}

// moduleGroup returns the directory under which a module is reported: "drivers/scsi" for kernel/drivers/scsi/x/y.ko,
// and "fs" for kernel/fs/….
func moduleGroup(file string) string {
	words := strings.Split(strings.TrimPrefix(file, "kernel/"), "/")
	if words[0] == "drivers" && words[1] == "net" && len(words) > 3 {
		return strings.Join(words[:3], "/")
	}
	if words[0] == "drivers" {
		return strings.Join(words[:2], "/")
	}
	return words[0]
}
