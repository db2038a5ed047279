package image

import (
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/arch"
	"github.com/runink/runink/internal/node/extension"
)

var errNoLibrary = errors.New("library not found")

// daemonRoot is the directory of an extension whose daemons use it as their root. The image has neither a shell nor a
// C library, so those come from the machine that builds the extension.
type daemonRoot string

// prepare creates the directories and mount points, and copies the shell and the given programs to /bin.
func (r daemonRoot) prepare(target arch.Arch, programs []string) (err error) {
	if target != arch.Current() {
		return errs.E(errs.Invalid, opExtension, "an extension with daemons cannot be built for another architecture").WithHint("build it on an %s machine", target.Name)
	}
	for _, dir := range []string{"bin", "lib", "dev", "etc", "proc", "run", "sys", "tmp", "var"} {
		err = errors.Join(err, os.MkdirAll(r.path(dir), 0o755))
	}
	for link, dir := range map[string]string{"var/run": "../run", "var/tmp": "../tmp", "var/log": "../tmp"} {
		err = errors.Join(err, os.Symlink(dir, r.path(link)))
	}
	// A daemon with the network gets the node's file here.
	err = errors.Join(err, os.WriteFile(r.path("etc", "resolv.conf"), nil, 0o644))
	for _, name := range append([]string{"sh"}, programs...) {
		file, lookErr := exec.LookPath(name)
		if lookErr != nil {
			return errs.E(errs.NotFound, opExtension, "%w", lookErr).WithHint("install the recipe's programs on this machine")
		}
		err = errors.Join(err, copyProgram(file, r.path("bin", filepath.Base(name))))
	}
	return errs.Wrap(opExtension, err)
}

func (r daemonRoot) path(parts ...string) string {
	return filepath.Join(string(r), filepath.Join(parts...))
}

// addLibraries copies the shared libraries that the extension's files link to. Files in the GPU directory may need
// libraries that only a job's root file system has.
func (r daemonRoot) addLibraries() error {
	for _, dir := range []string{"bin", "lib", extension.GPUDir} {
		files, err := os.ReadDir(r.path(dir))
		if err != nil {
			return errs.Wrap(opExtension, err)
		}
		for _, f := range files {
			if !f.Type().IsRegular() {
				continue
			}
			if err := r.addNeeded(r.path(dir, f.Name()), dir == extension.GPUDir); errors.Is(err, errNoLibrary) {
				return errs.E(errs.NotFound, opExtension, "%w", err).WithHint("install the library on this machine, or copy it to $ROOT/lib in the recipe")
			} else if err != nil {
				return errs.Wrap(opExtension, err)
			}
		}
	}
	return nil
}

func (r daemonRoot) addNeeded(file string, optional bool) error {
	loader, libraries, err := linkedFiles(file)
	if err == nil && loader != "" {
		err = copyProgram(loader, r.path(loader))
	}
	exists := func(name string) bool {
		_, err := os.Stat(name)
		return err == nil
	}
	for _, name := range libraries {
		from, to := filepath.Join("/usr/lib", arch.Current().GNU+"-linux-gnu", name), r.path("lib", name)
		switch {
		case err != nil, exists(to), exists(r.path(extension.GPUDir, name)):
		case exists(from):
			if err = copyProgram(from, to); err == nil {
				err = r.addNeeded(to, optional)
			}
		case !optional:
			err = fmt.Errorf("%s needs %s: %w", filepath.Base(file), name, errNoLibrary)
		}
	}
	return err
}

// linkedFiles returns the dynamic loader and the libraries of an ELF file. Other files, such as scripts, have none.
func linkedFiles(file string) (loader string, libraries []string, err error) {
	f, err := elf.Open(file)
	if _, notELF := errors.AsType[*elf.FormatError](err); notELF || errors.Is(err, io.EOF) {
		return "", nil, nil
	} else if err != nil {
		return "", nil, err
	}
	defer f.Close()
	for _, segment := range f.Progs {
		if segment.Type == elf.PT_INTERP {
			name, err := io.ReadAll(segment.Open())
			if err != nil {
				return "", nil, err
			}
			loader = filepath.Join("/", strings.TrimRight(string(name), "\x00"))
		}
	}
	libraries, err = f.ImportedLibraries()
	return loader, libraries, err
}

func copyProgram(from, to string) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return errors.Join(os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(to, data, 0o755))
}
