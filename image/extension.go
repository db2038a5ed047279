package image

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/extension"
)

const opExtension = "build extension"

// ExtensionOptions are the options of BuildExtension.
type ExtensionOptions struct {
	Recipe string    // the name of one of ours, or a file
	Source string    // folder that the recipe compiles a copy of; default: that of its file
	Image  string    // folder of the image whose kernel it is for
	Keys   string    // folder with the key db, which signs compiled modules; optional
	Cache  string    // as in Options
	Temp   string    // an empty folder
	Output io.Writer // of the compiler
	Log    *slog.Logger
}

// Extension is an extension that has not been packed.
type Extension struct {
	Name, Kernel string
	Devices      []string // patterns for their aliases
	Folder       string   // in Temp
}

// BuildExtension follows a recipe. The extension has all modules that it needs, so it fits each image with the same kernel.
func BuildExtension(ctx context.Context, o ExtensionOptions) (*Extension, error) {
	r, err := readRecipe(o.Recipe)
	if err != nil {
		return nil, err
	}
	if o.Source = cmp.Or(o.Source, r.folder); o.Source == "" && r.Build != "" {
		return nil, errs.E(errs.Invalid, opExtension, "%s is compiled from a source", r.Name).WithHint("name its folder with --source")
	}
	k, err := kernelOf(ctx, o)
	if err != nil {
		return nil, err
	}
	x := &Extension{Name: r.Name, Kernel: k.Release, Devices: r.Devices, Folder: filepath.Join(o.Temp, "root")}
	set, err := k.moduleSet()
	for _, dir := range []string{extension.ModuleDir, extension.FirmwareDir, extension.GPUDir} {
		err = errors.Join(err, os.MkdirAll(filepath.Join(x.Folder, dir), 0o755))
	}
	if err == nil && r.Build != "" {
		set.own, err = k.compile(ctx, r.Build, x.Folder, o)
	}
	if err != nil {
		return nil, err
	}
	manifest, err := r.manifest(set)
	if err != nil {
		return nil, err
	}
	for _, m := range manifest.Modules {
		if len(r.Devices) == 0 {
			x.Devices = append(x.Devices, m.Devices...)
		}
	}
	data, err := json.Marshal(manifest)
	err = errors.Join(err, os.WriteFile(filepath.Join(x.Folder, extension.ManifestFile), data, 0o644))
	for name, m := range set.chosen {
		err = errors.Join(err, os.WriteFile(filepath.Join(x.Folder, extension.ModuleDir, name+".ko"), m.Content, 0o644))
	}
	_, modeErr := run(ctx, x.Folder, "chmod", "-R", "u=rwX,go=rX", ".") // whatever the umask is
	return x, errs.Wrap(opExtension, errors.Join(err, modeErr))
}

func kernelOf(ctx context.Context, o ExtensionOptions) (*Kernel, error) {
	m, err := ReadManifest(o.Image)
	if err != nil {
		return nil, err
	}
	// FetchKernel alone would take a newer kernel in the place of one that is gone.
	if _, err := fetchDeb(ctx, m.Kernel.Lock, o.Cache); err != nil {
		return nil, errs.E(errs.KindOf(err), opExtension, "%w", err).WithHint("give --cache the folder build/cache with which the image was built")
	}
	return FetchKernel(ctx, m.Kernel.Lock, o.Cache, o.Log)
}

// manifest adds a recipe's modules to a set.
func (r *recipe) manifest(set *moduleSet) (*extension.Manifest, error) {
	out := &extension.Manifest{DeviceFiles: r.DeviceFiles}
	for i, line := range slices.Concat(r.Modules, r.Drivers) {
		name, parameters, _ := strings.Cut(line, " ")
		m := extension.Module{Name: strings.ReplaceAll(name, "-", "_"), Parameters: parameters}
		if err := set.add(m.Name, "extension "+r.Name); err != nil {
			return nil, errs.E(errs.KindOf(err), opExtension, "%w", err).WithHint("check the name; the metal image's kernel has more modules than that for virtual machines")
		} else if set.builtin[m.Name] {
			continue
		}
		for _, needed := range needs(set.chosen[m.Name], set.chosen) {
			m.Needs = append(m.Needs, needed.Name)
		}
		if i >= len(r.Modules) {
			m.Devices = slices.DeleteFunc(slices.Clone(set.chosen[m.Name].Aliases), func(a string) bool { return !strings.Contains(a, ":") })
			if len(m.Devices) == 0 {
				return nil, errs.E(errs.Invalid, opExtension, "the driver %s names no device", name).WithHint("list it under modules")
			}
		}
		out.Modules = append(out.Modules, m)
	}
	return out, nil
}

// compile runs a recipe's script in a copy of the source, and returns the modules that it leaves there.
func (k *Kernel) compile(ctx context.Context, script, root string, o ExtensionOptions) (map[string]Module, error) {
	dir := filepath.Join(o.Temp, "source")
	if err := os.CopyFS(dir, os.DirFS(o.Source)); err != nil {
		return nil, errs.E(errs.Invalid, opExtension, "copy %s: %w", o.Source, err).WithHint("name the folder of the source with --source")
	}
	build, source, err := k.headers(ctx, o.Cache)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, "sh", "-ec", script)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, o.Output, o.Output
	// The flags of a make that has started us are not for the kernel's.
	cmd.Env = append(cmd.Environ(), "MAKEFLAGS=", "KERNEL_RELEASE="+k.Release, "KERNEL_BUILD="+build, "KERNEL_SOURCE="+source,
		"FIRMWARE="+filepath.Join(root, extension.FirmwareDir), "GPU="+filepath.Join(root, extension.GPUDir))
	if err := cmd.Run(); err != nil {
		return nil, errs.E(errs.Invalid, opExtension, "the recipe's script failed: %w", err).
			WithHint("see its output above; it needs the packages gcc (for arm64 gcc-aarch64-linux-gnu), make and libelf1, and a source that supports kernel %s", k.Release)
	}
	files, err := moduleFiles(dir)
	own := map[string]Module{}
	for name, file := range files {
		if err == nil { // before signing, because strip removes a signature
			_, err = run(ctx, dir, k.arch().GNU+"-linux-gnu-strip", "--strip-debug", file)
		}
		if err == nil && o.Keys != "" {
			_, err = run(ctx, "", build+"/scripts/sign-file", "sha256", filepath.Join(o.Keys, "db.key"), filepath.Join(o.Keys, "db.crt"), filepath.Join(dir, file))
		}
		if err == nil {
			own[name], err = readModule(dir, file, k.Release)
		}
	}
	return own, errs.Wrap(opExtension, err)
}
