package qemu

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/arch"
	"github.com/runink/runink/internal/errs"
)

// Firmware is what a machine without Kernel starts with.
type Firmware string

// The firmwares: SeaBIOS, which comes with QEMU, and OVMF.
const (
	BIOS Firmware = "bios"
	UEFI Firmware = "uefi"
	// SecureBoot is UEFI that checks signatures once a guest has enrolled keys.
	SecureBoot Firmware = "secureboot"
)

func (f Firmware) isUEFI() bool { return f == UEFI || f == SecureBoot }

// Debian's OVMF: the code, and the variables that each machine gets a fresh copy of.
const (
	ovmfCode   = "/usr/share/OVMF/OVMF_CODE_4M.fd"
	ovmfSecure = "/usr/share/OVMF/OVMF_CODE_4M.secboot.fd"
	ovmfVars   = "/usr/share/OVMF/OVMF_VARS_4M.fd"

	arm64Code = "/usr/share/AAVMF/AAVMF_CODE.fd"
	arm64Vars = "/usr/share/AAVMF/AAVMF_VARS.fd"
)

// Bus is how a medium is attached.
type Bus string

// The buses.
const (
	CD     Bus = "cd"     // a CD drive on AHCI, read-only
	SATA   Bus = "sata"   // a disk on AHCI
	USB    Bus = "usb"    // a stick on xHCI
	Virtio Bus = "virtio" // a disk that the cloud kernel finds too
)

// Media is something a machine may boot from or read, with an existing file in it. A medium
// that is not a CD may be written to.
type Media struct {
	Bus  Bus
	Path string
}

// startsKernel reports whether the machine boots Kernel. UEFI does when it has nothing else.
func (c *MachineConfig) startsKernel() bool {
	return c.Firmware == "" || c.Firmware == UEFI && c.Kernel != "" && len(c.Media) == 0 && !c.NetBoot
}

// checkBoot insists on one way to boot.
func (c *MachineConfig) checkBoot() error {
	const op = "make machine"
	switch c.Firmware {
	case "":
		if c.Kernel == "" || c.Initrd == "" {
			return errs.E(errs.Invalid, op, "Kernel and Initrd are needed, or Firmware")
		}
	case BIOS, UEFI, SecureBoot:
		if !c.startsKernel() && len(c.Media) == 0 && (!c.NetBoot || c.Port == nil) {
			return errs.E(errs.Invalid, op, "firmware %s has nothing to boot from", c.Firmware).WithField("Media")
		}
	default:
		return errs.E(errs.Invalid, op, "%q is none of bios, uefi and secureboot", c.Firmware).WithField("Firmware")
	}
	return nil
}

// prepareBoot makes what bootArgs names in dir.
func (c *MachineConfig) prepareBoot(dir string) error {
	for i, name := range slices.Sorted(maps.Keys(c.FwCfg)) {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("fw%d", i)), []byte(c.FwCfg[name]), 0o600); err != nil {
			return err
		}
	}
	if _, err := os.Stat(c.varsFile(dir)); err == nil || !c.Firmware.isUEFI() {
		return nil
	}
	empty := ovmfVars
	if c.Arch == arch.ARM64 {
		empty = arm64Vars
	}
	vars, err := os.ReadFile(empty)
	if err != nil {
		return errs.E(errs.NotFound, "start UEFI", "%w", err).WithHint("install Debian's packages ovmf and qemu-efi-aarch64: make setup")
	}
	return os.WriteFile(c.varsFile(dir), vars, 0o600)
}

func (c *MachineConfig) varsFile(dir string) string {
	return cmp.Or(c.Vars, filepath.Join(dir, "vars"))
}

// board is QEMU's machine. SeaBIOS writes what it shows to the serial line too where there are
// no graphics; the screen stays.
func (c *MachineConfig) board() string {
	if c.Arch == arch.ARM64 {
		return "virt"
	}
	if c.NetBoot && c.Firmware == BIOS {
		return "q35,graphics=off"
	}
	if c.Firmware == SecureBoot {
		return "q35,smm=on"
	}
	return "q35"
}

// netBootArgs makes a card the first thing to boot from. UEFI gets no ROM with it, which
// would be iPXE in place of the firmware's own PXE.
func (c *MachineConfig) netBootArgs() string {
	switch {
	case !c.NetBoot || c.Firmware == "":
		return ""
	case c.Firmware.isUEFI():
		return ",bootindex=0,romfile="
	}
	return ",bootindex=0"
}

// bootArgs are QEMU's arguments for firmware, media and configuration from outside.
func (c *MachineConfig) bootArgs(dir string) []string {
	var a []string
	if c.Firmware != "" {
		a = append(a, "-device", "VGA")
	}
	code := ovmfCode
	if c.Arch == arch.ARM64 {
		code = arm64Code
	} else if c.Firmware == SecureBoot {
		code = ovmfSecure
		a = append(a, "-global", "driver=cfi.pflash01,property=secure,value=on")
	}
	if c.HTTPBoot { // PXE would come first, and take minutes to give up
		a = append(a, "-fw_cfg", "name=opt/org.tianocore/IPv4PXESupport,string=n", "-fw_cfg", "name=opt/org.tianocore/IPv6PXESupport,string=n")
	}
	if c.Firmware.isUEFI() {
		a = append(a, "-drive", "if=pflash,format=raw,unit=0,readonly=on,file="+code,
			"-drive", "if=pflash,format=raw,unit=1,file="+strings.ReplaceAll(c.varsFile(dir), ",", ",,"))
	}
	first := 0
	if c.NetBoot {
		first = 1 // the card comes before them
	}
	for i, m := range c.Media {
		drive := fmt.Sprintf("if=none,id=m%d,format=raw,file=%s", i, strings.ReplaceAll(m.Path, ",", ",,"))
		device := fmt.Sprintf("drive=m%d", i)
		if c.Kernel == "" { // which else is what boots first, and QEMU takes an index once
			device += fmt.Sprintf(",bootindex=%d", first+i)
		}
		switch m.Bus {
		case CD:
			drive += ",media=cdrom,readonly=on"
			device = fmt.Sprintf("ide-cd,bus=ide.%d,%s", i, device)
		case SATA:
			device = fmt.Sprintf("ide-hd,bus=ide.%d,%s", i, device)
		case Virtio:
			device = "virtio-blk-pci," + device
		case USB:
			device = "usb-storage,bus=xhci.0,removable=on," + device
		}
		a = append(a, "-drive", drive, "-device", device)
	}
	if slices.ContainsFunc(c.Media, func(m Media) bool { return m.Bus == USB }) {
		a = slices.Insert(a, 0, "-device", "qemu-xhci,id=xhci")
	}
	for _, s := range c.SMBIOS {
		a = append(a, "-smbios", "type=11,value="+strings.ReplaceAll(s, ",", ",,"))
	}
	for i, name := range slices.Sorted(maps.Keys(c.FwCfg)) {
		a = append(a, "-fw_cfg", fmt.Sprintf("name=%s,file=%s", name, filepath.Join(dir, fmt.Sprintf("fw%d", i))))
	}
	return a
}
