// Package pack makes the file of a system from a host, a folder, a tar file, an OCI image or a SIF file.
//
// It runs mksquashfs, and skopeo for registries, which knows their credentials, mirrors and certificates.
package pack

import (
	"bytes"
	"context"
	"debug/elf"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/arch"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/system"
	"github.com/runink/runink/slice/rootfs"
)

const op = "import system"

// Source is a system that has not been packed.
type Source struct {
	// Digest changes when the source does. Two files that are packed from one source differ in their times.
	Digest string

	temp    string
	folder  string                      // has the system, once fill has run
	fill    func(context.Context) error // nil for a source that is a folder
	content *content
	archive *rootfs.Source
}

// Open finds out what from is: docker://IMAGE, or a path, which may follow "oci:". temp is an empty folder with room
// for the system's files. The caller closes the source.
func Open(ctx context.Context, from, temp string) (*Source, error) {
	s := &Source{temp: temp, folder: filepath.Join(temp, "root")}
	name := strings.TrimPrefix(from, "oci:")
	if strings.HasPrefix(from, "docker://") {
		name = filepath.Join(temp, "layout")
		if err := run(ctx, "skopeo", "skopeo", "copy", "--quiet", from, "oci:"+name); err != nil {
			return nil, err
		}
	}
	name, err := filepath.Abs(name)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	if info, err := os.Stat(name); err != nil {
		return nil, errs.E(errs.NotFound, op, "%w", err).WithHint("name a folder, a tar or SIF file, an OCI layout, or docker://REGISTRY/IMAGE")
	} else if info.IsDir() && !rootfs.IsLayout(name) {
		s.folder = name
		if s.content, err = survey(name, true); err != nil {
			return nil, err
		}
		s.Digest = s.content.digest
		return s, nil
	}
	if s.archive, err = rootfs.Open(name); err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err)
	}
	s.Digest = s.archive.Digest
	s.fill = func(ctx context.Context) error { return s.unpack(ctx, name) }
	return s, nil
}

// Close releases the source. It leaves the temporary folder to the caller.
func (s *Source) Close() error {
	if s.archive == nil {
		return nil
	}
	return s.archive.Close()
}

func (s *Source) unpack(ctx context.Context, name string) error {
	if offset, err := squashfsIn(name); err == nil {
		return run(ctx, "squashfs-tools", "unsquashfs", "-quiet", "-no-progress", "-no-xattrs", "-offset", strconv.FormatInt(offset, 10), "-dest", s.folder, "-excludes", name, "dev")
	} else if !errors.Is(err, errNoSIF) {
		return err
	}
	if err := os.Mkdir(s.folder, 0o755); err != nil {
		return errs.Wrap(op, err)
	}
	to, err := os.OpenRoot(s.folder)
	if err != nil {
		return errs.Wrap(op, err)
	}
	defer to.Close()
	if err := s.archive.Unpack(to, func(int64) error { return ctx.Err() }); err != nil {
		return errs.E(errs.Invalid, op, "%w", err)
	}
	return nil
}

// Packed is the file of a system.
type Packed struct {
	File     string
	RootHash string
	Blocks   int64    // of data
	Hooks    bool     // it has a health program, a prolog or an epilog
	Arch     string   // of its programs; empty if it has none of the usual ones
	LeftOut  []string // files and folders that no job could read
}

// Pack writes the system into a file of the temporary folder.
func (s *Source) Pack(ctx context.Context) (_ *Packed, err error) {
	var args []string
	if s.fill != nil {
		if err := s.fill(ctx); err != nil {
			return nil, err
		}
		if s.content, err = survey(s.folder, false); err != nil {
			return nil, err
		}
		args = append(args, "-all-root")
	}
	c := s.content
	excluded := filepath.Join(s.temp, "excluded")
	if err := os.WriteFile(excluded, []byte(c.exclusions()), 0o600); err != nil {
		return nil, errs.Wrap(op, err)
	}
	for _, definition := range c.missing {
		args = append(args, "-p", definition)
	}
	p := &Packed{File: filepath.Join(s.temp, "system"), Hooks: c.hooks, Arch: archOf(s.folder), LeftOut: c.private}
	return p.write(ctx, s.folder, append(args, "-wildcards", "-ef", excluded)...)
}

func archOf(folder string) string {
	for _, name := range []string{"bin/sh", "usr/bin/env", "bin/busybox"} {
		file, err := os.OpenInRoot(folder, name)
		if err != nil {
			continue
		}
		program, err := elf.NewFile(file)
		if file.Close(); err == nil {
			return arch.OfELF(program.Machine).Name
		}
	}
	return ""
}

// Folder packs all of a folder, as root's files without times. The same content gives the same bytes.
func Folder(ctx context.Context, folder, file string) (*Packed, error) {
	return (&Packed{File: file}).write(ctx, folder, "-all-root", "-all-time", "0", "-mkfs-time", "0")
}

func (p *Packed) write(ctx context.Context, folder string, args ...string) (*Packed, error) {
	args = append([]string{
		folder, p.File, "-comp", "zstd", "-Xcompression-level", "9", "-noappend", "-no-xattrs", "-no-progress", "-quiet", "-exit-on-error", "-root-mode", "755",
	}, args...)
	if err := run(ctx, "squashfs-tools", "mksquashfs", args...); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(p.File, os.O_RDWR, 0)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	p.RootHash, p.Blocks, err = system.AppendTree(f)
	return p, errs.Wrap(op, errors.Join(err, f.Close()))
}

func run(ctx context.Context, debianPackage, program string, args ...string) error {
	out, err := exec.CommandContext(ctx, program, args...).CombinedOutput()
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return errs.E(errs.Unavailable, op, "%w", err).WithHint("install the package %s", debianPackage)
	case err != nil:
		return errs.E(errs.Invalid, op, "%s: %w: %.1000s", program, err, bytes.TrimSpace(out))
	}
	return nil
}
