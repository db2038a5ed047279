package hardware

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/arch"
	"github.com/runink/runink/internal/node/extension"
	"github.com/runink/runink/internal/node/system"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slurm/job/cores"
	"github.com/runink/runink/slice/keeper"
	"github.com/runink/runink/slice/sandbox"
)

// gpuFile is the name of a file that lists the node's GPUs and replaces automatic discovery. The file is in
// GPUs.Settings, or in the hook directory of a system (a root file system for jobs). Each line holds one GPU's type,
// followed by its device files.
const gpuFile = "gpus"

// gpu is one of a host's GPUs. Its number is its index in the host's list.
type gpu struct {
	kind     string
	model    string // exact model; empty if unknown
	devices  []string
	numaNode int32  // NUMA node, or cores.UnknownNode
	address  string // PCI address of the card; empty if a listed GPU is not on the PCI bus
	instance string // UUID of the MIG instance; empty for a whole card
}

// nvidiaDevice, followed by a minor number, is the device file of an NVIDIA card.
const nvidiaDevice = "/dev/nvidia"

func (g gpu) isNVIDIA() bool { return g.address != "" && strings.HasPrefix(g.devices[0], nvidiaDevice) }

// id is the key of the GPU's readings. Numbers would not do, because nvidia-smi, the device files and the node each
// number the cards differently.
func (g gpu) id() string { return cmp.Or(g.instance, g.address) }

// findGPUs returns the node's GPUs from the first of these sources that exists: the operator's list in settings, the
// list in one of the given systems, or the PCI devices. machine is the host's file system.
func findGPUs(settings string, systems []string, machine fs.FS) ([]gpu, error) {
	if all, err := readGPUList("", filepath.Join(settings, gpuFile)); !errors.Is(err, fs.ErrNotExist) {
		return all, cmp.Or(err, addAddresses(all, machine))
	}
	for _, root := range systems {
		if all, err := readGPUList(root, filepath.Join(system.HookDir, gpuFile)); !errors.Is(err, fs.ErrNotExist) {
			// Skip missing devices: a system is shared by nodes with different cards, and the driver may be loaded
			// later.
			all = slices.DeleteFunc(all, func(g gpu) bool {
				_, err := fs.Stat(machine, g.devices[0][1:])
				return err != nil
			})
			return all, cmp.Or(err, addAddresses(all, machine))
		}
	}
	return gpusOnPCI(machine)
}

// addAddresses finds the PCI addresses of listed GPUs by their device files.
func addAddresses(listed []gpu, machine fs.FS) error {
	cards, err := gpusOnPCI(machine)
	for i := range listed {
		for _, card := range cards {
			if slices.Contains(listed[i].devices, card.devices[0]) {
				listed[i].address, listed[i].model = card.address, card.model
			}
		}
	}
	return err
}

func readGPUList(root, file string) ([]gpu, error) {
	text, err := os.ReadFile(root + file)
	if err != nil {
		return nil, err
	}
	var all []gpu
	for i, line := range strings.Split(string(text), "\n") {
		line, _, _ = strings.Cut(line, "#")
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		g := gpu{kind: fields[0], devices: fields[1:], numaNode: cores.UnknownNode}
		if !plan.IsGPUType(g.kind) || len(g.devices) == 0 ||
			slices.ContainsFunc(g.devices, func(d string) bool { return !path.IsAbs(d) || path.Clean(d) != d }) {
			return nil, fmt.Errorf("%s:%d: expected a lower-case GPU type followed by device files, for example: h100 /dev/nvidia0", file, i+1)
		}
		if slices.ContainsFunc(all, func(o gpu) bool { return o.devices[0] == g.devices[0] }) {
			return nil, fmt.Errorf("%s:%d: %s is already used by an earlier GPU", file, i+1, g.devices[0])
		}
		all = append(all, g)
	}
	return all, nil
}

// gpusOnPCI returns the cards that are bound to NVIDIA's or AMD's compute driver, ordered by PCI address.
func gpusOnPCI(machine fs.FS) (all []gpu, err error) {
	read := func(name string) string {
		text, readErr := fs.ReadFile(machine, name)
		if !errors.Is(readErr, fs.ErrNotExist) {
			err = errors.Join(err, readErr)
		}
		return strings.TrimSpace(string(text))
	}
	cards, err := fs.Glob(machine, "sys/bus/pci/devices/*")
	for _, card := range cards {
		node := int32(cores.UnknownNode)
		if n, err := strconv.ParseInt(read(card+"/numa_node"), 10, 32); err == nil {
			node = int32(n)
		}
		switch read(card + "/vendor") {
		case "0x10de":
			info := read("proc/driver/nvidia/gpus/" + path.Base(card) + "/information")
			if m := regexp.MustCompile(`(?s)Model:\s*([^\n]*).*Device Minor:\s*(\d+)`).FindStringSubmatch(info); m != nil {
				all = append(all, gpu{cmp.Or(gpuKind(m[1]), "nvidia"), gpuModel(m[1]), []string{nvidiaDevice + m[2]}, node, path.Base(card), ""})
			}
		case "0x1002":
			render, globErr := fs.Glob(machine, card+"/drm/renderD*")
			err = errors.Join(err, globErr)
			if _, kfdErr := fs.Stat(machine, "dev/kfd"); kfdErr == nil && len(render) == 1 {
				// Only server cards have a product name, and reading it may fail on other cards.
				name, _ := fs.ReadFile(machine, card+"/product_name")
				all = append(all, gpu{cmp.Or(gpuKind(string(name)), "amd"), gpuModel(string(name)), []string{"/dev/dri/" + path.Base(render[0])}, node, path.Base(card), ""})
			}
		}
	}
	return all, err
}

// gpuKind shortens a model name to its common form: "Tesla V100-SXM2-16GB" becomes v100, and "GeForce RTX 4090"
// becomes rtx4090. Several models may share it; see gpuModel.
func gpuKind(model string) string {
	return strings.ReplaceAll(regexp.MustCompile(`[a-z]+ ?\d[a-z0-9]*`).FindString(strings.ToLower(model)), " ", "")
}

// gpuModel returns the name that tells a model from all others, as sites write it in gres.conf: "NVIDIA A100-SXM4-80GB"
// becomes a100_80gb, and "NVIDIA GeForce RTX 2080 Ti" becomes geforce_rtx_2080_ti. The form factor stays only if the
// name has no memory size.
func gpuModel(name string) string {
	words := regexp.MustCompile(`[a-z0-9]+`).FindAllString(strings.ToLower(name), -1)
	omitted := `^(nvidia|tesla|amd|instinct)$`
	if slices.ContainsFunc(words, regexp.MustCompile(`^\d+gb$`).MatchString) {
		omitted += `|^(sxm\d*|pcie|hbm\d+e?)$`
	}
	return strings.Join(slices.DeleteFunc(words, regexp.MustCompile(omitted).MatchString), "_")
}

// Devices returns the device files that a slice needs in order to use the GPUs with the given numbers.
func (g *GPUs) Devices(numbers []int32) (devices []string, err error) {
	all := g.list()
	for _, n := range numbers {
		if n < 0 || int(n) >= len(all) {
			return nil, errs.E(errs.Unavailable, "", "the slice was assigned GPU %d, but the node has %d GPUs", n, len(all))
		}
		devices = append(devices, all[n].devices...)
	}
	for _, d := range devices {
		if info, err := os.Stat(d); err != nil {
			return nil, errs.E(errs.Unavailable, "GPU", "%w", err).WithHint("load the driver, and configure it to create its device files at boot")
		} else if info.Mode()&fs.ModeCharDevice == 0 {
			return nil, errs.E(errs.Unavailable, "GPU", "%s is not a character device", d)
		}
	}
	for _, control := range []string{"/dev/kfd", "/dev/nvidiactl", "/dev/nvidia-uvm", "/dev/nvidia-uvm-tools"} {
		if _, err := os.Stat(control); err == nil && len(numbers) > 0 {
			devices = append(devices, control)
		}
	}
	if len(devices) > 0 && keeper.OnAppliance() { // On an ordinary host, udev sets the permissions.
		for _, d := range devices {
			mode := fs.FileMode(0o666)
			if strings.HasPrefix(d, capabilityDevice) {
				mode = 0o444 // the driver's default
			}
			err = errors.Join(err, os.Chmod(d, mode))
		}
	}
	slices.Sort(devices)
	return slices.Compact(devices), err
}

// AMDOnly reports whether all GPUs among a slice's device files are AMD cards.
func AMDOnly(devices []string) bool {
	has := func(pattern string) bool {
		return slices.ContainsFunc(devices, regexp.MustCompile(pattern).MatchString)
	}
	return has(`^/dev/kfd$`) && has(`^/dev/dri/renderD`) && !has(`^/dev/nvidia\d`)
}

// gpuLibraryDir, in GPUs.Settings, overrides the search for the driver's libraries. It holds the libraries or
// links to them.
const gpuLibraryDir = "gpu-libraries"

// Libraries returns the libraries of the host's NVIDIA driver. They must match the driver's version, so an image
// cannot include them.
func (g *GPUs) Libraries() (files []string, err error) {
	var patterns []string
	if dir, err := filepath.EvalSymlinks(filepath.Join(g.Settings, gpuLibraryDir)); err == nil {
		patterns = []string{dir + "/*"}
	} else {
		for _, dir := range []string{"/usr/lib/" + arch.Current().GNU + "-linux-gnu", "/usr/lib64"} {
			patterns = append(patterns, dir+"/libcuda.so*", dir+"/libnvidia-*.so*", dir+"/libnvcuvid.so*", dir+"/libnvoptix.so*")
		}
	}
	for _, root := range g.ExtensionRoots() {
		patterns = append(patterns, filepath.Join(root, extension.GPUDir, "*"))
	}
	for _, pattern := range patterns {
		found, globErr := filepath.Glob(pattern)
		err = errors.Join(err, globErr)
		for _, file := range found {
			if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() {
				files = append(files, file)
			}
		}
	}
	return files, err
}

// LibraryPath returns an LD_LIBRARY_PATH entry that puts the host's libraries ahead of the job's own search path.
func LibraryPath(env [][]byte) []byte {
	const name = "LD_LIBRARY_PATH="
	for _, e := range slices.Backward(env) {
		if jobPath, ok := strings.CutPrefix(string(e), name); ok && jobPath != "" {
			return []byte(name + sandbox.LibraryDir + ":" + jobPath)
		}
	}
	return []byte(name + sandbox.LibraryDir)
}
