// Package pack builds the image file of a system (a root file system for jobs) from a host, a directory, a tar file,
// an OCI image or a SIF file.
//
// It runs mksquashfs. For registries it runs skopeo, which handles their credentials, mirrors and certificates.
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

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/arch"
	"github.com/runink/runink/internal/node/system"
	"github.com/runink/runink/slice/rootfs"
)

const op = "import system"

// Source is a root file system that has not been packed yet.
type Source struct {
	// Digest changes whenever the source changes. A digest of the packed file would not work, because packing the
	// same source twice gives different timestamps.
	Digest string

	temp      string
	dir       string                      // holds the root file system once extract has run
	extract   func(context.Context) error // nil if the source is a directory
	inventory *inventory
	archive   *rootfs.Source
}

// Open opens location, which is either docker://IMAGE or a path with an optional "oci:" prefix. temp must be an
// empty directory with enough space for the unpacked files. The caller closes the source.
func Open(ctx context.Context, location, temp string) (*Source, error) {
	s := &Source{temp: temp, dir: filepath.Join(temp, "root")}
	name := strings.TrimPrefix(location, "oci:")
	if strings.HasPrefix(location, "docker://") {
		name = filepath.Join(temp, "layout")
		if err := run(ctx, "skopeo", "skopeo", "copy", "--quiet", location, "oci:"+name); err != nil {
			return nil, err
		}
	}
	name, err := filepath.Abs(name)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	if info, err := os.Stat(name); err != nil {
		return nil, errs.E(errs.NotFound, op, "%w", err).WithHint("specify a directory, a tar or SIF file, an OCI layout, or docker://REGISTRY/IMAGE")
	} else if info.IsDir() && !rootfs.IsLayout(name) {
		s.dir = name
		if s.inventory, err = survey(name, true); err != nil {
			return nil, err
		}
		s.Digest = s.inventory.digest
		return s, nil
	}
	if s.archive, err = rootfs.Open(name); err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err)
	}
	s.Digest = s.archive.Digest
	s.extract = func(ctx context.Context) error { return s.unpack(ctx, name) }
	return s, nil
}

// Close releases the source. The caller removes the temporary directory.
func (s *Source) Close() error {
	if s.archive == nil {
		return nil
	}
	return s.archive.Close()
}

func (s *Source) unpack(ctx context.Context, name string) error {
	if offset, err := squashfsOffset(name); err == nil {
		return run(ctx, "squashfs-tools", "unsquashfs", "-quiet", "-no-progress", "-no-xattrs", "-offset", strconv.FormatInt(offset, 10), "-dest", s.dir, "-excludes", name, "dev")
	} else if !errors.Is(err, errNotSIF) {
		return err
	}
	if err := os.Mkdir(s.dir, 0o755); err != nil {
		return errs.Wrap(op, err)
	}
	dst, err := os.OpenRoot(s.dir)
	if err != nil {
		return errs.Wrap(op, err)
	}
	defer dst.Close()
	return errs.Classify(errs.Invalid, op, s.archive.Unpack(dst, func(int64) error { return ctx.Err() }))
}

// Packed describes a packed root file system.
type Packed struct {
	File         string
	RootHash     string
	Blocks       int64    // number of data blocks
	Hooks        bool     // contains a health check program, a prolog or an epilog
	Arch         string   // architecture of its binaries; empty if none of the usual binaries was found
	OmittedPaths []string // files and directories that were omitted because no job could read them

	// Unsupported maps the name of each Slurm interface that Runink lacks to a file that belongs to it.
	Unsupported map[string]string
}

// Pack writes the root file system to a file in the temporary directory.
func (s *Source) Pack(ctx context.Context) (_ *Packed, err error) {
	var args []string
	if s.extract != nil {
		if err := s.extract(ctx); err != nil {
			return nil, err
		}
		if s.inventory, err = survey(s.dir, false); err != nil {
			return nil, err
		}
		args = append(args, "-all-root")
	}
	inv := s.inventory
	excluded := filepath.Join(s.temp, "excluded")
	if err := os.WriteFile(excluded, []byte(inv.exclusions()), 0o600); err != nil {
		return nil, errs.Wrap(op, err)
	}
	for _, definition := range inv.missing {
		args = append(args, "-p", definition)
	}
	p := &Packed{File: filepath.Join(s.temp, "system"), Hooks: inv.hooks, Arch: archOf(s.dir), OmittedPaths: inv.private, Unsupported: inv.unsupported}
	return p.write(ctx, s.dir, append(args, "-wildcards", "-ef", excluded)...)
}

func archOf(dir string) string {
	for _, name := range []string{"bin/sh", "usr/bin/env", "bin/busybox"} {
		file, err := os.OpenInRoot(dir, name)
		if err != nil {
			continue
		}
		program, err := elf.NewFile(file)
		file.Close()
		if err == nil {
			return arch.OfELF(program.Machine).Name
		}
	}
	return ""
}

// Dir packs an entire directory, with all files owned by root and all timestamps zeroed. The same content always
// produces the same bytes.
func Dir(ctx context.Context, dir, file string) (*Packed, error) {
	return (&Packed{File: file}).write(ctx, dir, "-all-root", "-all-time", "0", "-mkfs-time", "0")
}

func (p *Packed) write(ctx context.Context, dir string, args ...string) (*Packed, error) {
	args = append([]string{
		dir, p.File, "-comp", "zstd", "-Xcompression-level", "9", "-noappend", "-no-xattrs", "-no-progress", "-quiet", "-exit-on-error", "-root-mode", "755",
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
		return errs.E(errs.Unavailable, op, "%w", err).WithHint("install the %s package", debianPackage)
	case err != nil:
		return errs.E(errs.Invalid, op, "%s: %w: %.1000s", program, err, bytes.TrimSpace(out))
	}
	return nil
}
