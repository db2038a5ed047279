package systems

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/extension"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/slice/volume"
)

// RunningKernel returns the Kernel of a node that has booted the node image.
func RunningKernel() (*Kernel, error) {
	var u unix.Utsname
	err := unix.Uname(&u)
	return &Kernel{
		Release: unix.ByteSliceToString(u.Release[:]), Record: nodecfg.RunDir + "/extensions.json", Devices: devices, Load: loadExtension,
		DaemonDir: nodecfg.RunDir + "/daemons", DaemonGroup: nodecfg.CgroupDaemons,
	}, err
}

func devices() ([]string, error) { return extension.Modaliases("/sys") }

func loadExtension(root string) error {
	manifest, err := extension.ReadManifest(root)
	if err != nil {
		return err
	}
	aliases, err := devices()
	if err := errors.Join(err, linkFirmware(filepath.Join(root, extension.FirmwareDir))); err != nil {
		return err
	}
	parameters := map[string]string{}
	for _, m := range manifest.Modules {
		parameters[m.Name] = m.Parameters
	}
	for _, m := range manifest.Modules {
		if len(m.Devices) > 0 && !extension.Matches(m.Devices, aliases) {
			continue
		}
		for _, name := range append(m.Needs, m.Name) {
			if err := loadModule(root, name, parameters[name]); err != nil {
				return err
			}
		}
		if m.Name == "rdma_rxe" {
			err = addSoftRoCE()
		}
	}
	numbers, numbersErr := deviceNumbers(manifest.DeviceFiles)
	return errors.Join(err, numbersErr, volume.MakeDevices("/dev", numbers, 0o600))
}

// linkFirmware symlinks the files in dir into /lib/firmware/updates, which the kernel searches before the image's
// own firmware.
func linkFirmware(dir string) error {
	return fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		link := filepath.Join("/lib/firmware/updates", name)
		if err != nil {
			return err
		} else if d.IsDir() {
			return os.MkdirAll(link, 0o755)
		}
		return errors.Join(os.RemoveAll(link), os.Symlink(filepath.Join(dir, name), link))
	})
}

func loadModule(root, name, parameters string) error {
	if _, err := os.Stat(filepath.Join("/sys/module", name, "initstate")); err == nil {
		return nil
	}
	f, err := os.Open(filepath.Join(root, extension.ModuleDir, name+".ko"))
	if err != nil {
		return err
	}
	defer f.Close()
	hint := "run `runink node dmesg` to see the kernel's reason"
	switch err = unix.FinitModule(int(f.Fd()), parameters, 0); err {
	case nil, unix.EEXIST:
		return nil
	case unix.EKEYREJECTED, unix.ENOKEY, unix.EPERM:
		hint = "with Secure Boot, build the extension with the --keys that the firmware has enrolled"
	}
	return errs.E(errs.Invalid, "load module "+name, "%w", err).WithHint("%s", hint)
}

// addSoftRoCE creates an RDMA device on each network interface that has one of the node's addresses.
func addSoftRoCE() error {
	net, err := nodecfg.LoadNet(nodecfg.NetFile)
	for _, a := range net.Addresses {
		if addErr := netlink.RdmaLinkAdd("rxe_"+a.Interface, "rxe", a.Interface); !errors.Is(addErr, unix.EEXIST) {
			err = errors.Join(err, errs.Wrap("add soft RoCE to "+a.Interface, addErr))
		}
	}
	return err
}

// deviceNumbers returns the device number of each file, by name in /dev.
func deviceNumbers(files []extension.DeviceFile) (map[string]uint64, error) {
	procDevices, err := os.ReadFile("/proc/devices")
	if err != nil {
		return nil, err
	}
	numbers := map[string]uint64{}
	for _, d := range files {
		if m := regexp.MustCompile(`(?m)^ *(\d+) ` + regexp.QuoteMeta(d.Major) + `$`).FindSubmatch(procDevices); m != nil {
			d.Major = string(m[1])
		}
		major, err := strconv.ParseUint(d.Major, 10, 32)
		if err != nil && d.Optional {
			continue
		} else if err != nil {
			return nil, fmt.Errorf("create /dev/%s: no module has registered device %s; fix the recipe", d.Name, d.Major)
		}
		for i := range max(d.Count, 1) {
			name := d.Name
			if d.Count > 0 {
				name += fmt.Sprint(i)
			}
			numbers[name] = unix.Mkdev(uint32(major), d.Minor+i)
		}
	}
	return numbers, nil
}
