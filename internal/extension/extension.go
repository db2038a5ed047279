// Package extension describes what is inside an extension: kernel modules, with their firmware and libraries. Its file has the
// format of a system.
package extension

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// The files and folders of an extension.
const (
	ManifestFile = "extension.json"
	ModuleDir    = "modules"  // NAME.ko
	FirmwareDir  = "firmware" // what modules ask the kernel for
	GPUDir       = "gpu"      // libraries and programs for slices that have a GPU
)

// Manifest says what a node does with an extension.
type Manifest struct {
	Modules     []Module     `json:"modules"` // in the order of loading
	DeviceFiles []DeviceFile `json:"device_files,omitempty"`
}

// Module is a kernel module to load.
type Module struct {
	Name       string   `json:"name"`
	Parameters string   `json:"parameters,omitempty"`
	Needs      []string `json:"needs,omitempty"`   // modules to load before it, in this order
	Devices    []string `json:"devices,omitempty"` // it is loaded only where one of them is; empty: everywhere
}

// DeviceFile is a character device that a module does not make itself.
type DeviceFile struct {
	Name  string `json:"name"`  // in /dev
	Major string `json:"major"` // a number, or a name in /proc/devices
	Minor uint32 `json:"minor,omitempty"`
	Count uint32 `json:"count,omitempty"` // of files NAME0, NAME1 and so on; 0: only NAME
}

// Matches reports whether a pattern fits the alias of a device.
func Matches(patterns, aliases []string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		return slices.ContainsFunc(aliases, func(alias string) bool {
			ok, err := path.Match(pattern, alias)
			return ok && err == nil
		})
	})
}

// Modaliases are those of all devices on all buses, and the processor's, below sys.
func Modaliases(sys string) ([]string, error) {
	files, err := filepath.Glob(filepath.Join(sys, "bus/*/devices/*/modalias"))
	if err != nil {
		return nil, err
	}
	files = append(files, filepath.Join(sys, "devices/system/cpu/modalias"), filepath.Join(sys, "class/dmi/id/modalias"))
	var all []string
	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			continue // the device went, or the machine has none of the kind
		}
		if a := strings.TrimSpace(string(text)); a != "" {
			all = append(all, a)
		}
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}
