package image

import (
	"bytes"
	"context"
	"debug/buildinfo"
	"debug/elf"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/arch"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/trust/uki"
)

// Limits on the combined size of the kernel and the initramfs, in bytes.
const (
	MaxCompressed = 47 << 20 // for the cloud image
	MaxMetal      = 90 << 20 // for the metal image; a boot disk has space for two images
)

// Names of the files that Build writes.
const (
	VmlinuzFile   = "vmlinuz"
	InitramfsFile = "initramfs.cpio.zst"
	ManifestFile  = "manifest.json"
	SumsFile      = "SHA256SUMS"
)

// EnginePath is the path of the built-in engine on a node. The built-in engine runs plans that consist only of
// built-in steps. nodecfg.NetEngine(EnginePath) is the path of the variant that also supports edges between nodes.
const EnginePath = "usr/lib/runink/runink-engine"

// Options configures Build.
type Options struct {
	Binary            string    // path of the static binary that becomes /init
	Engine            string    // optional path of the engine to install at EnginePath; its NetEngine variant and job.Program must be in the same directory
	Out               string    // output directory; created if missing
	Cache             string    // download directory; created if missing
	Level             int       // zstd level of the initramfs
	BuildTime         time.Time // commit time; zero if unknown
	Lock              Lock      // the kernel package, which determines the image's kind and architecture; see LockOf
	ReportModuleSizes bool      // add per-directory module sizes to Result.Parts (metal only); this compresses the modules a second time
	Firmware          string    // directory with the site's own firmware files for a metal image; optional
	Log               *slog.Logger

	// StateVersion is the newest cluster state version that Binary supports, or 0 if unknown.
	StateVersion uint16
}

// Part is one line in the human-readable size report of an image.
type Part struct {
	Name  string
	Bytes int64 // compressed or uncompressed size, as stated in Note
	Note  string
}

// Result is the result of Build.
type Result struct {
	Manifest Manifest
	Parts    []Part // in display order
}

// Build writes vmlinuz, initramfs.cpio.zst, manifest.json, SHA256SUMS and the EFI stub to o.Out. Each file is
// replaced atomically, and SHA256SUMS is written after the files that it lists.
//
// Errors: Invalid if the binary cannot run as PID 1 or the kernel is missing a required option; Exhausted if the
// image exceeds its size limit (MaxCompressed, MaxMetal); Corrupt if digests or kernel releases do not match.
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
	vmlinuz, err := k.compressed()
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
	ipxeFiles, err := m.addIPXE(ctx, k.Kind(), o)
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
	for name, data := range ipxeFiles {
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
	if limit := k.Kind().sizeLimit(); total > limit {
		return nil, errs.E(errs.Exhausted, "build image", "kernel and initramfs total %d bytes, but the limit is %d", total, limit)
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
		{"  /init", int64(len(binary)), "uncompressed, " + goVersion},
		{"  engines", int64(engineBytes), "uncompressed"},
		{"  modules", modBytes, fmt.Sprintf("uncompressed, %d modules", len(mods))},
	}
	if len(ipxeFiles) > 0 {
		parts = append(parts, Part{"  iPXE", totalBytes(ipxeFiles), "uncompressed"})
	}
	if len(firmware) > 0 {
		parts = append(parts, Part{"  firmware", totalBytes(firmware), fmt.Sprintf("uncompressed, %d files", len(firmware))}, Part{"  microcode", int64(len(microcode)), "never compressed"})
	}
	if o.ReportModuleSizes && k.Kind() == Metal {
		byDir, err := moduleParts(mods, o.Level)
		if err != nil {
			return nil, err
		}
		parts = append(parts, byDir...)
	}
	parts = append(parts, Part{"total", total, fmt.Sprintf("limit %d MiB", k.Kind().sizeLimit()>>20)})
	return &Result{Manifest: m, Parts: parts}, nil
}

// addIPXE records the iPXE files of a metal image in the manifest, and returns them by path.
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
	for name, content := range mapsx.Sorted(x.files) {
		m.Inputs = append(m.Inputs, fileOf(name, content))
	}
	return x.files, nil
}

func totalBytes(files map[string][]byte) (n int64) {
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
	path string // path in the image
	data []byte
}

// readEngines reads the built-in engines and the init process for jobs. It returns nil if file is "".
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

// readBinary reads a binary and returns it with its Go version. It requires a statically linked Go ELF file for the
// given architecture, because the kernel must be able to run it without any other files.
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
		return nil, "", errs.E(errs.Invalid, op, "%s is built for %s, want %s", filepath.Base(file), f.Machine, a.Name)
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
