package agent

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

	"github.com/runink/runink/internal/arch"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/extension"
	"github.com/runink/runink/internal/job/cores"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/system"
	"github.com/runink/runink/slice/keeper"
)

// gpuFile, in Config.Settings or beside the hooks of a system, replaces the search. Each line is the type of one GPU, followed by its device files.
const gpuFile = "gpus"

// gpu is one of a host's GPUs. Its position in the host's list is its number.
type gpu struct {
	kind    string
	devices []string
	node    int32 // of NUMA, or cores.Anywhere
}

// findGPUs returns the GPUs that the operator has listed for the host, or else in the first of some systems that has a
// list, or else those of machine, the host's file system.
func findGPUs(settings string, systems []string, machine fs.FS) ([]gpu, error) {
	if all, err := listedGPUs("", filepath.Join(settings, gpuFile)); !errors.Is(err, fs.ErrNotExist) {
		return all, err
	}
	for _, root := range systems {
		if all, err := listedGPUs(root, filepath.Join(system.HookDir, gpuFile)); !errors.Is(err, fs.ErrNotExist) {
			// One system serves nodes with different cards, and a driver may be loaded later.
			return slices.DeleteFunc(all, func(g gpu) bool {
				_, err := fs.Stat(machine, g.devices[0][1:])
				return err != nil
			}), err
		}
	}
	return gpusOnPCI(machine)
}

func listedGPUs(root, file string) ([]gpu, error) {
	text, err := os.ReadFile(root + file)
	if err != nil {
		return nil, err
	}
	var all []gpu
	for i, line := range strings.Split(string(text), "\n") {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		g := gpu{words[0], words[1:], cores.Anywhere}
		if !plan.IsGPUType(g.kind) || len(g.devices) == 0 ||
			slices.ContainsFunc(g.devices, func(d string) bool { return !path.IsAbs(d) || path.Clean(d) != d }) {
			return nil, fmt.Errorf("%s:%d: expected a type in lower case and device files, such as: h100 /dev/nvidia0", file, i+1)
		}
		if slices.ContainsFunc(all, func(o gpu) bool { return o.devices[0] == g.devices[0] }) {
			return nil, fmt.Errorf("%s:%d: an earlier GPU has %s too", file, i+1, g.devices[0])
		}
		all = append(all, g)
	}
	return all, nil
}

// gpusOnPCI returns the cards that NVIDIA's or AMD's compute driver has taken, in the order of their addresses.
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
		node := int32(cores.Anywhere)
		if n, err := strconv.ParseInt(read(card+"/numa_node"), 10, 32); err == nil {
			node = int32(n)
		}
		switch read(card + "/vendor") {
		case "0x10de":
			about := read("proc/driver/nvidia/gpus/" + path.Base(card) + "/information")
			if m := regexp.MustCompile(`(?s)Model:\s*([^\n]*).*Device Minor:\s*(\d+)`).FindStringSubmatch(about); m != nil {
				all = append(all, gpu{cmp.Or(gpuKind(m[1]), "nvidia"), []string{"/dev/nvidia" + m[2]}, node})
			}
		case "0x1002":
			render, globErr := fs.Glob(machine, card+"/drm/renderD*")
			err = errors.Join(err, globErr)
			if _, noCompute := fs.Stat(machine, "dev/kfd"); noCompute == nil && len(render) == 1 {
				// Only cards for servers have a name, and reading it may fail on others.
				name, _ := fs.ReadFile(machine, card+"/product_name")
				all = append(all, gpu{cmp.Or(gpuKind(string(name)), "amd"), []string{"/dev/dri/" + path.Base(render[0])}, node})
			}
		}
	}
	return all, err
}

// gpuKind shortens a model's name to the word that people use: "Tesla V100-SXM2-16GB" is v100, "GeForce RTX 4090" is rtx4090.
func gpuKind(model string) string {
	return strings.ReplaceAll(regexp.MustCompile(`[a-z]+ ?\d[a-z0-9]*`).FindString(strings.ToLower(model)), " ", "")
}

// gpuDevices returns the device files of a slice that has some of the host's GPUs.
func gpuDevices(all []gpu, numbers []int32) (devices []string, err error) {
	for _, n := range numbers {
		if n < 0 || int(n) >= len(all) {
			return nil, errs.E(errs.Unavailable, "", "the slice was given GPU %d, and the node has %d GPUs", n, len(all))
		}
		devices = append(devices, all[n].devices...)
	}
	for _, d := range devices {
		if info, err := os.Stat(d); err != nil {
			return nil, errs.E(errs.Unavailable, "GPU", "%w", err).WithHint("load the driver, and have it make its device files at boot")
		} else if info.Mode()&fs.ModeCharDevice == 0 {
			return nil, errs.E(errs.Unavailable, "GPU", "%s is not a character device", d)
		}
	}
	for _, control := range []string{"/dev/kfd", "/dev/nvidiactl", "/dev/nvidia-uvm", "/dev/nvidia-uvm-tools"} {
		if _, err := os.Stat(control); err == nil && len(numbers) > 0 {
			devices = append(devices, control)
		}
	}
	if len(devices) > 0 && keeper.OnAppliance() { // On a host, udev does that.
		for _, d := range devices {
			err = errors.Join(err, os.Chmod(d, 0o666))
		}
	}
	slices.Sort(devices)
	return slices.Compact(devices), err
}

// ofAMD reports whether the device files of a slice are those of AMD's cards alone.
func ofAMD(devices []string) bool {
	has := func(pattern string) bool {
		return slices.ContainsFunc(devices, regexp.MustCompile(pattern).MatchString)
	}
	return has(`^/dev/kfd$`) && has(`^/dev/dri/renderD`) && !has(`^/dev/nvidia\d`)
}

// libraryFolder, in Config.Settings, replaces the search for the driver's libraries. It holds them, or links to them.
const libraryFolder = "gpu-libraries"

// gpuLibraries returns the libraries that belong to the host's version of NVIDIA's driver, which no image can have.
func gpuLibraries(settings string, extensions []string) (files []string, err error) {
	var patterns []string
	if dir, err := filepath.EvalSymlinks(filepath.Join(settings, libraryFolder)); err == nil {
		patterns = []string{dir + "/*"}
	} else {
		for _, dir := range []string{"/usr/lib/" + arch.Own().GNU + "-linux-gnu", "/usr/lib64"} {
			patterns = append(patterns, dir+"/libcuda.so*", dir+"/libnvidia-*.so*", dir+"/libnvcuvid.so*", dir+"/libnvoptix.so*")
		}
	}
	for _, root := range extensions {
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
