package image

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/extension"
	"github.com/runink/runink/internal/slicesx"
)

const opExtension = "build extension"

// ExtensionOptions are the options of BuildExtension.
type ExtensionOptions struct {
	Recipe string    // name of a built-in recipe, or path of a recipe file
	Source string    // source directory, which is copied before compiling; defaults to the recipe file's directory
	Image  string    // directory of the image whose kernel the extension is built for
	Keys   string    // directory with the db key, used to sign compiled modules; optional
	Cache  string    // as in Options
	Temp   string    // an empty directory
	Output io.Writer // receives the compiler's output
	Log    *slog.Logger
}

// Extension is a built extension that has not been packed yet.
type Extension struct {
	Name, Kernel string
	Devices      []string // modalias patterns of the devices that it supports
	Dir          string   // root directory of the extension, under Temp
}

// BuildExtension builds an extension from a recipe. The extension includes all modules that it needs, so it works
// with any image that has the same kernel.
func BuildExtension(ctx context.Context, o ExtensionOptions) (*Extension, error) {
	r, err := readRecipe(o.Recipe)
	if err != nil {
		return nil, err
	}
	o.Source = cmp.Or(o.Source, r.dir)
	if o.Source == "" && r.Build != "" {
		return nil, errs.E(errs.Invalid, opExtension, "%s must be compiled from source", r.Name).WithHint("specify the source directory with --source")
	}
	k, err := fetchImageKernel(ctx, o)
	if err != nil {
		return nil, err
	}
	x := &Extension{Name: r.Name, Kernel: k.Release, Devices: r.Devices, Dir: filepath.Join(o.Temp, "root")}
	set, err := k.moduleSet()
	for _, dir := range []string{extension.ModuleDir, extension.FirmwareDir, extension.GPUDir} {
		err = errors.Join(err, os.MkdirAll(filepath.Join(x.Dir, dir), 0o755))
	}
	if err == nil && len(r.Daemons) > 0 {
		err = daemonRoot(x.Dir).prepare(k.arch(), r.Programs)
	}
	if err == nil && r.Build != "" {
		set.overrides, err = k.compile(ctx, r.Build, x.Dir, o)
	}
	if err == nil && len(r.Daemons) > 0 {
		err = daemonRoot(x.Dir).addLibraries()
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
	err = manifest.Write(x.Dir)
	for name, m := range set.chosen {
		err = errors.Join(err, os.WriteFile(filepath.Join(x.Dir, extension.ModuleDir, name+".ko"), m.Content, 0o644))
	}
	_, modeErr := run(ctx, x.Dir, "chmod", "-R", "u=rwX,go=rX", ".") // make the modes independent of the umask
	return x, errs.Wrap(opExtension, errors.Join(err, modeErr))
}

func fetchImageKernel(ctx context.Context, o ExtensionOptions) (*Kernel, error) {
	m, err := ReadManifest(o.Image)
	if err != nil {
		return nil, err
	}
	// Call fetchDeb first, because FetchKernel would substitute a newer kernel if the image's kernel is no longer
	// available.
	if _, err := fetchDeb(ctx, m.Kernel.Lock, o.Cache); err != nil {
		return nil, errs.E(errs.KindOf(err), opExtension, "%w", err).WithHint("set --cache to the build/cache directory that the image was built with")
	}
	return FetchKernel(ctx, m.Kernel.Lock, o.Cache, o.Log)
}

// manifest adds the recipe's modules to set and returns the extension's manifest.
func (r *recipe) manifest(set *moduleSet) (*extension.Manifest, error) {
	out := &extension.Manifest{DeviceFiles: r.DeviceFiles, Daemons: r.Daemons}
	for i, line := range slices.Concat(r.Modules, r.Drivers) {
		name, parameters, _ := strings.Cut(line, " ")
		m := extension.Module{Name: strings.ReplaceAll(name, "-", "_"), Parameters: parameters}
		if err := set.add(m.Name, "extension "+r.Name); err != nil {
			return nil, errs.E(errs.KindOf(err), opExtension, "%w", err).WithHint("check the module name; the metal image's kernel has more modules than the kernel for virtual machines")
		} else if set.builtin[m.Name] {
			continue
		}
		for _, needed := range dependenciesOf(set.chosen[m.Name], set.chosen) {
			m.Needs = append(m.Needs, needed.Name)
		}
		if i >= len(r.Modules) {
			m.Devices = slicesx.Filter(set.chosen[m.Name].Aliases, func(a string) bool { return strings.Contains(a, ":") })
			if len(m.Devices) == 0 {
				return nil, errs.E(errs.Invalid, opExtension, "driver %s has no device aliases", name).WithHint("list it under modules")
			}
		}
		out.Modules = append(out.Modules, m)
	}
	return out, nil
}

// compile runs a recipe's script in a copy of the source directory, and returns the modules that the script produced
// there.
func (k *Kernel) compile(ctx context.Context, script, root string, o ExtensionOptions) (map[string]Module, error) {
	dir := filepath.Join(o.Temp, "source")
	if err := os.CopyFS(dir, os.DirFS(o.Source)); err != nil {
		return nil, errs.E(errs.Invalid, opExtension, "copy %s: %w", o.Source, err).WithHint("specify the source directory with --source")
	}
	build, source, err := k.headers(ctx, o.Cache)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, "sh", "-ec", script)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, o.Output, o.Output
	// Clear MAKEFLAGS, so that the flags of a parent make do not affect the kernel's make.
	cmd.Env = append(cmd.Environ(), "MAKEFLAGS=", "KERNEL_RELEASE="+k.Release, "KERNEL_BUILD="+build, "KERNEL_SOURCE="+source,
		"ROOT="+root, "FIRMWARE="+filepath.Join(root, extension.FirmwareDir), "GPU="+filepath.Join(root, extension.GPUDir))
	if err := cmd.Run(); err != nil {
		return nil, errs.E(errs.Invalid, opExtension, "the recipe's script failed: %w", err).
			WithHint("see the script's output above; it requires the packages gcc (gcc-aarch64-linux-gnu for arm64), make and libelf1, and source code that supports kernel %s", k.Release)
	}
	files, err := moduleFiles(dir)
	compiled := map[string]Module{}
	for name, file := range files {
		if err == nil { // strip before signing, because strip removes the signature
			_, err = run(ctx, dir, k.arch().GNU+"-linux-gnu-strip", "--strip-debug", file)
		}
		if err == nil && o.Keys != "" {
			_, err = run(ctx, "", build+"/scripts/sign-file", "sha256", filepath.Join(o.Keys, "db.key"), filepath.Join(o.Keys, "db.crt"), filepath.Join(dir, file))
		}
		if err == nil {
			compiled[name], err = readModule(dir, file, k.Release)
		}
	}
	return compiled, errs.Wrap(opExtension, err)
}
