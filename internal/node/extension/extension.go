// Package extension describes the contents of an extension: kernel modules with their firmware, libraries and
// daemons. An extension file has the same format as a job root file system (see package system).
package extension

import (
	"encoding/json"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// The files and directories in an extension.
const (
	ManifestFile = "extension.json"
	ModuleDir    = "modules"  // NAME.ko
	FirmwareDir  = "firmware" // firmware that the modules request from the kernel
	GPUDir       = "gpu"      // libraries and binaries for slices that have a GPU
)

// Manifest tells a node how to activate an extension.
type Manifest struct {
	Modules     []Module     `json:"modules"` // in load order
	DeviceFiles []DeviceFile `json:"device_files,omitempty"`
	Daemons     []Daemon     `json:"daemons,omitempty"`
}

// Stored manifests with daemons may list one of these modules, which do not exist. They made the nodes of releases 0.3
// and 0.4 reject the extension.
const (
	daemonGuard  = "upgrade-this-node-to-run-daemons"
	networkGuard = "upgrade-this-node-for-daemons-with-network"
)

// Write stores the manifest in the extension at root.
func (m Manifest) Write(root string) error {
	data, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(root, ManifestFile), data, 0o644)
}

// ReadManifest returns the manifest of the extension at root.
func ReadManifest(root string) (m Manifest, err error) {
	data, err := os.ReadFile(filepath.Join(root, ManifestFile))
	if err == nil {
		err = json.Unmarshal(data, &m)
	}
	m.Modules = slices.DeleteFunc(m.Modules, func(module Module) bool { return module.Name == daemonGuard || module.Name == networkGuard })
	return m, err
}

// Daemon is a program that must be running before the node accepts work. Its root directory is the extension.
type Daemon struct {
	Name    string   `json:"name"`
	Run     string   `json:"run"`               // shell script that runs for as long as the daemon does
	Ready   string   `json:"ready"`             // the daemon is ready once a line of its output contains this text
	Devices []string `json:"devices,omitempty"` // run only if one of these devices is present; if empty, always run
	Admin   bool     `json:"admin,omitempty"`   // the daemon has CAP_SYS_ADMIN
	Network bool     `json:"network,omitempty"` // the daemon uses the node's network
	Ports   []uint16 `json:"ports,omitempty"`   // with Network: the TCP and UDP ports that the node's firewall opens
}

// Module is a kernel module to load.
type Module struct {
	Name       string   `json:"name"`
	Parameters string   `json:"parameters,omitempty"`
	Needs      []string `json:"needs,omitempty"`   // modules to load before this module, in this order
	Devices    []string `json:"devices,omitempty"` // load only if one of these devices is present; if empty, always load
}

// DeviceFile is a character device file that the module does not create itself.
type DeviceFile struct {
	Name  string `json:"name"`  // in /dev
	Major string `json:"major"` // a number, or a name in /proc/devices
	Minor uint32 `json:"minor,omitempty"`
	Count uint32 `json:"count,omitempty"` // number of files NAME0, NAME1, ...; 0 means a single file NAME
	// Optional skips the file if no module has registered Major.
	Optional bool `json:"optional,omitempty"`
}

// Matches reports whether any of the patterns matches any of the device aliases.
func Matches(patterns, aliases []string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		return slices.ContainsFunc(aliases, func(alias string) bool {
			ok, err := path.Match(pattern, alias)
			return ok && err == nil
		})
	})
}

// Modaliases returns the module aliases of the CPU and of all devices on all buses. sys is the sysfs mount point.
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
			continue // the device was removed, or the machine has no device of this kind
		}
		if a := strings.TrimSpace(string(text)); a != "" {
			all = append(all, a)
		}
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}
