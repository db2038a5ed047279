package image

import (
	"bytes"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/kmod"
	"github.com/runink/runink/internal/node/nodecfg"
)

// wantedModules lists the modules that every node loads, in load order and with their parameters. Dependencies are
// included automatically. A module may be built into the kernel, but an unknown name is an error.
var wantedModules = []string{
	// The network and the root file system of slices.
	"veth", "overlay", "wireguard",
	// The agent needs the loop device to mount the root file systems of jobs. The ciphers are listed because the
	// kernel would otherwise try to load them with modprobe, which a node does not have.
	"loop", "ecb", "cbc", "sha512_generic",
	// Network policy.
	"nf_tables", "nf_conntrack", "nft_ct",
	// The power button.
	"button", "evdev",
	// The file system of the state disk.
	"ext4",
}

// moduleGroups lists the modules that are loaded when a node first needs them (package kmod).
var moduleGroups = map[kmod.Group][]string{
	kmod.Links:   {"8021q", "bonding max_bonds=0"}, // without the parameter, bonding creates an unwanted interface
	kmod.Volumes: {"dm_verity", "squashfs"},
	// For the jobs' network, scratch disks, connections to submit hosts, and Apptainer images.
	kmod.Jobs: {"vxlan", "xts", "cts", "nfnetlink_queue", "nft_compat", "xt_NFQUEUE", "nft_chain_nat", "nft_redir", "tcp_diag", "fuse"},
	kmod.NFS:  {"nfsv4"},
	kmod.NFS3: {"nfsv3"},
	// The character sets are listed because the kernel would otherwise call modprobe, which a node does not have.
	kmod.FAT: {"vfat", "nls_cp437", "nls_ascii"},
	kmod.ISO: {"isofs"},
	// efi_pstore saves the log of a kernel panic in the firmware, where the next boot can read it.
	kmod.UEFI: {"efivarfs", "efi_pstore"},
	// No node loads this group. The sandbox tests use it to verify that a slice cannot reach the hypervisor.
	"tests": {"vmw_vsock_virtio_transport"},
}

// groupedModules returns the entries of moduleGroups, except for modules that are not in mods because they are built
// into the kernel. groups[i] is the group of lines[i].
func groupedModules(mods []Module) (groups []kmod.Group, lines []string) {
	byName := modulesByName(mods)
	for g, value := range mapsx.Sorted(moduleGroups) {
		for _, line := range value {
			if _, ok := byName[strings.Fields(line)[0]]; ok {
				groups, lines = append(groups, g), append(lines, line)
			}
		}
	}
	return groups, lines
}

// groupIndex returns the content of kmod.Index.
func groupIndex(mods []Module) []byte {
	var index []string
	byName := modulesByName(mods)
	groups, lines := groupedModules(mods)
	for i, line := range lines {
		name, parameters, _ := strings.Cut(line, " ")
		for _, d := range dependenciesOf(byName[name], byName) {
			if entry := fmt.Sprintln(groups[i], d.Path); !slices.Contains(index, entry) {
				index = append(index, entry)
			}
		}
		index = append(index, fmt.Sprintln(groups[i], strings.TrimSpace(byName[name].Path+" "+parameters)))
	}
	return []byte(strings.Join(index, ""))
}

// cloudModules are always loaded in the cloud image, before wantedModules, regardless of the machine's hardware.
// They cover the bus, disks, network card, console channel, random numbers and configuration.
var cloudModules = []string{
	"virtio_pci", "virtio_blk", "virtio_net", "virtio_console", "virtio_rng",
	"qemu_fw_cfg", "softdog",
}

// metalExtra lists the metal image's modules that are not selected by a device alias. PID 1 loads softdog if there
// is no hardware watchdog. The remaining modules are needed to read media.
var metalExtra = []string{"softdog", "sd_mod", "sr_mod", "udf", "9p"}

// Module is a kernel module and its location under lib/modules/<release>.
type Module struct {
	Name    string   // with underscores
	Path    string   // "kernel/…/x.ko"
	Depends []string // modules that must be loaded first, from its .modinfo
	Soft    []string // soft dependencies: names or aliases to load first if they exist
	Aliases []string // patterns of the devices that it drives, and its alternative names
	// Firmware lists the files that the module may request, relative to lib/firmware. The list covers all supported
	// devices, so a particular device needs few or none of them.
	Firmware []string
	Content  []byte
}

// Modules returns the modules that a node needs, including dependencies, sorted by path. It also returns the names
// and parameters of the modules to load at boot, in order and without built-in modules. It verifies that each module
// was built for the kernel's release. For a metal image, the result includes the drivers that PID 1 loads when it
// finds a matching device.
func (k *Kernel) Modules() ([]Module, []string, error) {
	set, err := k.moduleSet()
	if err != nil {
		return nil, nil, err
	}
	var load []string
	wanted := wantedModules
	if k.Kind() == Cloud {
		wanted = slices.Concat(cloudModules, wantedModules)
	}
	for _, line := range wanted {
		name, _, _ := strings.Cut(line, " ")
		if err := set.add(name, "the image"); err != nil {
			return nil, nil, err
		}
		if !set.builtin[name] {
			load = append(load, line)
		}
	}
	for _, line := range slices.Concat(slices.Collect(maps.Values(moduleGroups))...) {
		if err := set.add(strings.Fields(line)[0], "the image"); err != nil {
			return nil, nil, err
		}
	}
	for _, name := range nodecfg.CryptModules("amd64", "arm64") {
		if _, ok := set.files[name]; !ok {
			continue
		}
		if err := set.add(name, "the state disk"); err != nil {
			return nil, nil, err
		}
	}
	if k.Kind() == Metal {
		for _, name := range slices.Concat(metalExtra, slices.Sorted(maps.Keys(metalModules(set.files)))) {
			if err := set.add(name, "the metal image"); err != nil {
				return nil, nil, err
			}
		}
	}
	list := slices.SortedFunc(maps.Values(set.chosen), func(a, b Module) int { return strings.Compare(a.Path, b.Path) })
	return list, load, nil
}

// moduleSet collects modules together with their dependencies.
type moduleSet struct {
	k             *Kernel
	files, crypto map[string]string
	builtin       map[string]bool
	overrides     map[string]Module // an extension's compiled modules, which override the kernel's
	chosen        map[string]Module
}

const opModules = "choose kernel modules"

func (k *Kernel) moduleSet() (*moduleSet, error) {
	files, filesErr := moduleFiles(k.ModDir)
	builtin, builtinErr := k.builtin()
	crypto, err := k.cryptoAliases(files)
	return &moduleSet{k: k, files: files, crypto: crypto, builtin: builtin, chosen: map[string]Module{}}, errs.Wrap(opModules, errors.Join(filesErr, builtinErr, err))
}

func (s *moduleSet) add(name, neededBy string) (err error) {
	if _, ok := s.chosen[name]; ok || s.builtin[name] {
		return nil
	}
	m, overridden := s.overrides[name]
	if !overridden {
		file, ok := s.files[name]
		if !ok {
			return errs.E(errs.NotFound, opModules, "kernel %s has no module %s, needed by %s", s.k.Release, name, neededBy)
		}
		if m, err = readModule(s.k.ModDir, file, s.k.Release); err != nil {
			return err
		}
	}
	for _, soft := range m.Soft {
		if moduleName, ok := s.crypto[soft]; ok {
			soft = moduleName
		}
		soft = strings.ReplaceAll(soft, "-", "_")
		if _, ok := s.files[soft]; ok && !s.builtin[soft] && !slices.Contains(m.Depends, soft) {
			m.Depends = append(m.Depends, soft)
		}
	}
	s.chosen[name] = m
	for _, dep := range m.Depends {
		if err := s.add(dep, name); err != nil {
			return err
		}
	}
	return nil
}

func moduleFiles(dir string) (map[string]string, error) {
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if name, ok := strings.CutSuffix(d.Name(), ".ko"); ok && d.Type().IsRegular() {
			rel, err := filepath.Rel(dir, p)
			if err != nil {
				return err
			}
			files[strings.ReplaceAll(name, "-", "_")] = rel
		}
		return nil
	})
	return files, err
}

// builtin reads modules.builtin, which lists the modules that are compiled into the kernel.
func (k *Kernel) builtin() (map[string]bool, error) {
	data, err := os.ReadFile(filepath.Join(k.ModDir, "modules.builtin"))
	if err != nil {
		return nil, err
	}
	set := map[string]bool{}
	for line := range strings.Lines(string(data)) {
		name := strings.TrimSuffix(filepath.Base(strings.TrimSpace(line)), ".ko")
		set[strings.ReplaceAll(name, "-", "_")] = true
	}
	return set, nil
}

func readModule(dir, rel, release string) (Module, error) {
	const op = "read kernel module"
	data, err := os.ReadFile(filepath.Join(dir, rel))
	if err != nil {
		return Module{}, err
	}
	info, err := modinfo(data)
	if err != nil {
		return Module{}, errs.E(errs.Corrupt, op, "%w", err).WithField(rel)
	}
	m := Module{Path: rel, Content: data, Name: strings.Join(info["name"], "")}
	magic := strings.Fields(strings.Join(info["vermagic"], " "))
	if len(magic) == 0 || magic[0] != release {
		return Module{}, errs.E(errs.Corrupt, op, "built for %q, but the kernel is %s", strings.Join(magic, " "), release).WithField(rel)
	}
	for _, dep := range strings.Split(strings.Join(info["depends"], ","), ",") {
		if dep != "" {
			m.Depends = append(m.Depends, strings.ReplaceAll(dep, "-", "_"))
		}
	}
	m.Aliases, m.Firmware = info["alias"], info["firmware"]
	for _, line := range info["softdep"] { // softdep=pre: a b post: c
		inPre := false
		for _, w := range strings.Fields(line) {
			if strings.HasSuffix(w, ":") {
				inPre = w == "pre:"
			} else if inPre {
				m.Soft = append(m.Soft, w)
			}
		}
	}
	return m, nil
}

// modinfo reads the NUL-separated key=value pairs of a module's .modinfo section.
func modinfo(ko []byte) (map[string][]string, error) {
	f, err := elf.NewFile(bytes.NewReader(ko))
	if err != nil {
		return nil, err
	}
	section := f.Section(".modinfo")
	if section == nil {
		return nil, errors.New("no .modinfo section")
	}
	data, err := section.Data()
	if err != nil {
		return nil, err
	}
	info := map[string][]string{}
	for _, pair := range strings.Split(string(data), "\x00") {
		if key, value, ok := strings.Cut(pair, "="); ok {
			info[key] = append(info[key], value)
		}
	}
	return info, nil
}

func modulesByName(mods []Module) map[string]Module {
	byName := map[string]Module{}
	for _, m := range mods {
		byName[m.Name] = m
	}
	return byName
}

// dependenciesOf returns all direct and indirect dependencies of m, in load order.
func dependenciesOf(m Module, byName map[string]Module) []Module {
	var order []Module
	seen := map[string]bool{m.Name: true}
	var visit func(m Module)
	visit = func(m Module) {
		for _, dep := range m.Depends {
			if d, ok := byName[dep]; ok && !seen[dep] {
				seen[dep] = true
				visit(d)
				order = append(order, d)
			}
		}
	}
	visit(m)
	return order
}

// writeModulesDep writes modules.dep in the format of depmod(8): each module is followed by all of its dependencies,
// to be loaded from the end of the line. A line without dependencies has no trailing space, because u-root's kmodule
// would parse the space as a module name.
func writeModulesDep(w io.Writer, mods []Module) error {
	byName := modulesByName(mods)
	for _, m := range mods {
		var order []string
		for _, d := range dependenciesOf(m, byName) {
			order = append(order, d.Path)
		}
		slices.Reverse(order) // the module to load first comes last
		line := m.Path + ":"
		if len(order) > 0 {
			line += " " + strings.Join(order, " ")
		}
		if _, err := fmt.Fprintln(w, line); err != nil {
			return err
		}
	}
	return nil
}

// addModules adds the modules and their indexes under lib/modules/<release>. modules.load lists the modules that PID
// 1 loads, in order, with one name and its parameters per line. A metal image also has modules.alias, which maps
// devices to drivers, and modules.firmware, which lists the missing firmware files that those drivers may request.
func (t *Tree) addModules(k *Kernel, mods []Module, load []string) error {
	root := "lib/modules/" + k.Release + "/"
	for _, m := range mods {
		if err := t.File(root+m.Path, 0o644, m.Content); err != nil {
			return err
		}
	}
	var dep bytes.Buffer
	if err := writeModulesDep(&dep, mods); err != nil {
		return err
	}
	builtin, err := os.ReadFile(filepath.Join(k.ModDir, "modules.builtin"))
	if err != nil {
		return err
	}
	var deviceIndexErr error
	if k.Kind() == Metal {
		var alias, firmware bytes.Buffer
		deviceIndexErr = errors.Join(writeModulesAlias(&alias, mods), writeModulesFirmware(&firmware, mods))
		deviceIndexErr = errors.Join(deviceIndexErr, t.File(root+"modules.alias", 0o644, alias.Bytes()), t.File(root+"modules.firmware", 0o644, firmware.Bytes()))
	}
	return errors.Join(
		deviceIndexErr,
		t.File(root+"modules.dep", 0o644, dep.Bytes()),
		t.File(root+"modules.builtin", 0o644, builtin),
		t.File(root+kmod.Index, 0o644, groupIndex(mods)),
		t.File(root+"modules.load", 0o644, []byte(strings.Join(load, "\n")+"\n")),
	)
}
