package image

import (
	"bytes"
	"context"
	"debug/buildinfo"
	"debug/elf"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/runink/runink/internal/arch"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/uki"
)

// The most that kernel and initramfs may weigh together, in bytes.
const (
	MaxCompressed = 44 << 20 // of the cloud image
	MaxMetal      = 90 << 20 // of the metal image; a disk has room for two
)

// Names of the files Build writes.
const (
	VmlinuzFile   = "vmlinuz"
	InitramfsFile = "initramfs.cpio.zst"
	ManifestFile  = "manifest.json"
	SumsFile      = "SHA256SUMS"
)

// EnginePath is where a node has the stock engine, which serves plans of built-in steps, and
// nodecfg.NetEngine of it the one that opens edges between nodes.
const EnginePath = "usr/lib/runink/runink-engine"

// Options of Build.
type Options struct {
	Binary    string    // path of the static binary that becomes /init
	Engine    string    // path of the stock engine, which becomes EnginePath; its NetEngine and job.Program are beside it; "": none
	Out       string    // folder for the results, made if absent
	Cache     string    // folder for downloads, made if absent
	Level     int       // zstd level of the initramfs
	BuildTime time.Time // time of the commit; zero: unknown
	Lock      Lock      // the kernel, which decides the kind and the architecture of the image; see LockOf
	Weigh     bool      // say in Parts what the modules of a metal image weigh, by folder: they are packed once more
	Firmware  string    // folder with the site's own firmware files for a metal image; optional
	Log       *slog.Logger

	// StateVersion is the newest state of a cluster that Binary understands, 0 if that is not known.
	StateVersion uint16
}

// Part is a share of the image, for people.
type Part struct {
	Name  string
	Bytes int64 // as packed where Packed, else before compression
	Note  string
}

// Result of Build.
type Result struct {
	Manifest Manifest
	Parts    []Part // in order of the report
}

// Build writes vmlinuz, initramfs.cpio.zst, manifest.json and SHA256SUMS into o.Out. Each
// file is replaced atomically, SHA256SUMS after those that it lists. The EFI stub is written beside them.
// Errors: Invalid for a binary that cannot
// be PID 1 or a kernel that lacks an option, Exhausted when the image is over
// its limit (MaxCompressed, MaxMetal), Corrupt for digests and releases that do not match.
func Build(ctx context.Context, o Options) (*Result, error) {
	k, err := FetchKernel(ctx, o.Lock, o.Cache, o.Log)
	if err != nil {
		return nil, err
	}
	if err := k.checkConfig(); err != nil {
		return nil, err
	}
	mods, load, err := k.Modules()
	if err != nil {
		return nil, err
	}
	binary, goVersion, err := readBinary(o.Binary, k.arch())
	if err != nil {
		return nil, err
	}
	engines, err := readEngines(o.Engine, k.arch())
	if err != nil {
		return nil, err
	}
	vmlinuz, err := k.packed()
	if err != nil {
		return nil, err
	}

	var m Manifest
	m.Format, m.Go, m.ZstdLevel, m.Load, m.StateVersion = 1, goVersion, o.Level, load, o.StateVersion
	m.Kernel.Lock, m.Kernel.Release, m.Kernel.Locked = k.Lock, k.Release, k.Locked
	if !o.BuildTime.IsZero() {
		m.BuildTime = o.BuildTime.Unix()
	}
	m.Inputs = append(m.Inputs,
		File{Name: k.debName(), SHA256: k.SHA256, Bytes: k.DebBytes},
		fileOf("boot/vmlinuz-"+k.Release, vmlinuz), fileOf("init", binary))
	for _, e := range engines {
		m.Inputs = append(m.Inputs, fileOf(e.path, e.data))
	}
	more, err := m.addIPXE(ctx, k.Kind(), o)
	if err != nil {
		return nil, err
	}
	stub, err := m.addStub(ctx, o)
	if err != nil {
		return nil, err
	}
	firmware := map[string][]byte{}
	microcode, err := m.addFirmware(ctx, k, o, mods, firmware)
	if err != nil {
		return nil, err
	}
	var modBytes int64
	for _, mod := range mods {
		modBytes += int64(len(mod.Content))
		m.Inputs = append(m.Inputs, fileOf("lib/modules/"+k.Release+"/"+mod.Path, mod.Content))
	}
	m.setVersion()

	tree, err := baseTree(m.Version, o.BuildTime)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(tree.addModules(k, mods, load), tree.File("init", 0o755, binary)); err != nil {
		return nil, err
	}
	for name, data := range more {
		if err := tree.File(name, 0o644, data); err != nil {
			return nil, err
		}
	}
	for name, data := range firmware {
		if err := tree.File(name, 0o644, data); err != nil {
			return nil, err
		}
	}
	engineBytes := 0
	for _, e := range engines {
		if err := tree.File(e.path, 0o755, e.data); err != nil {
			return nil, err
		}
		engineBytes += len(e.data)
	}
	initramfs, err := tree.pack(o.Level)
	if err != nil {
		return nil, err
	}
	initramfs = append(microcode, initramfs...)
	m.Outputs = []File{fileOf(InitramfsFile, initramfs), fileOf(VmlinuzFile, vmlinuz)}
	total := int64(len(initramfs) + len(vmlinuz))
	if limit := k.Kind().limit(); total > limit {
		return nil, errs.E(errs.Exhausted, "build image", "kernel and initramfs are %d bytes, the limit is %d", total, limit)
	}
	manifest, err := m.encode()
	if err != nil {
		return nil, err
	}
	if err := writeOutputs(o.Out, vmlinuz, initramfs, manifest); err != nil {
		return nil, errs.Wrap("write image", err)
	}
	if err := fsx.WriteFileAtomic(filepath.Join(o.Out, uki.StubFile), stub, 0o644); err != nil {
		return nil, errs.Wrap("write image", err)
	}
	parts := []Part{
		{"vmlinuz", int64(len(vmlinuz)), k.Release},
		{"initramfs", int64(len(initramfs)), fmt.Sprintf("zstd level %d", o.Level)},
		{"  /init", int64(len(binary)), "unpacked, " + goVersion},
		{"  engines", int64(engineBytes), "unpacked"},
		{"  modules", modBytes, fmt.Sprintf("unpacked, %d of them", len(mods))},
	}
	if len(more) > 0 {
		parts = append(parts, Part{"  iPXE", bytesOf(more), "unpacked"})
	}
	if len(firmware) > 0 {
		parts = append(parts, Part{"  firmware", bytesOf(firmware), fmt.Sprintf("unpacked, %d files", len(firmware))}, Part{"  microcode", int64(len(microcode)), "never packed"})
	}
	if o.Weigh && k.Kind() == Metal {
		byFolder, err := moduleParts(mods, o.Level)
		if err != nil {
			return nil, err
		}
		parts = append(parts, byFolder...)
	}
	parts = append(parts, Part{"total", total, fmt.Sprintf("of at most %d MiB", k.Kind().limit()>>20)})
	return &Result{Manifest: m, Parts: parts}, nil
}

// addIPXE returns what a metal image has of iPXE, by path, after writing it down.
func (m *Manifest) addIPXE(ctx context.Context, kind Kind, o Options) (map[string][]byte, error) {
	if kind != Metal || o.Lock.Arch == arch.ARM64 {
		return nil, nil
	}
	lock, err := IPXELock()
	if err != nil {
		return nil, err
	}
	x, err := FetchIPXE(ctx, lock, o.Cache, o.Log)
	if err != nil {
		return nil, err
	}
	m.IPXE = &Package{Lock: x.Lock, Locked: x.Locked}
	m.Inputs = append(m.Inputs, x.deb)
	for _, name := range slices.Sorted(maps.Keys(x.files)) {
		m.Inputs = append(m.Inputs, fileOf(name, x.files[name]))
	}
	return x.files, nil
}

func bytesOf(files map[string][]byte) (n int64) {
	for _, data := range files {
		n += int64(len(data))
	}
	return n
}

func writeOutputs(dir string, vmlinuz, initramfs, manifest []byte) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	var sums bytes.Buffer
	for _, f := range []struct {
		name string
		data []byte
	}{{InitramfsFile, initramfs}, {ManifestFile, manifest}, {VmlinuzFile, vmlinuz}} {
		fmt.Fprintf(&sums, "%s  %s\n", digest(f.data), f.name)
		if err := fsx.WriteFileAtomic(filepath.Join(dir, f.name), f.data, 0o644); err != nil {
			return err
		}
	}
	return fsx.WriteFileAtomic(filepath.Join(dir, SumsFile), sums.Bytes(), 0o644)
}

type engineFile struct {
	path string // in the image
	data []byte
}

// readEngines reads the stock engines and the first process of jobs; none where file is "".
func readEngines(file string, a arch.Arch) ([]engineFile, error) {
	if file == "" {
		return nil, nil
	}
	engines := []engineFile{{path: EnginePath}, {path: nodecfg.NetEngine(EnginePath)}, {path: path.Join(path.Dir(EnginePath), job.Program)}}
	for i, f := range []string{file, nodecfg.NetEngine(file), filepath.Join(filepath.Dir(file), job.Program)} {
		var err error
		if engines[i].data, _, err = readBinary(f, a); err != nil {
			return nil, err
		}
	}
	return engines, nil
}

// readBinary insists on what the kernel can start with nothing else around: a static ELF
// file for its architecture, made by Go.
func readBinary(file string, a arch.Arch) ([]byte, string, error) {
	const op = "read the binary for PID 1"
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, "", errs.E(errs.NotFound, op, "%w", err).WithHint("build it first: make build")
	}
	f, err := elf.NewFile(bytes.NewReader(data))
	if err != nil {
		return nil, "", errs.E(errs.Invalid, op, "%s: %w", filepath.Base(file), err)
	}
	if f.Machine != a.ELF {
		return nil, "", errs.E(errs.Invalid, op, "%s is for %s, want %s", filepath.Base(file), f.Machine, a.Name)
	}
	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP {
			return nil, "", errs.E(errs.Invalid, op, "%s needs a dynamic linker", filepath.Base(file)).WithHint("build with CGO_ENABLED=0")
		}
	}
	info, err := buildinfo.Read(bytes.NewReader(data))
	if err != nil {
		return nil, "", errs.E(errs.Invalid, op, "%s: %w", filepath.Base(file), err)
	}
	return data, info.GoVersion, nil
}
