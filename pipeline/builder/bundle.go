package builder

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/arch"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/bundle"
	"github.com/runink/runink/pipeline/engine/files"
)

// Bundle builds the bundle for a plan that was compiled from the directory dir, writes it to path and returns its
// digest. An existing file is replaced only on success. cache has the same meaning as Options.Cache. Programs are
// built for archs, or for this machine's architecture if archs is empty.
//
// Errors: those of Program, and file system errors.
func Bundle(ctx context.Context, p *plan.Plan, dir, cache, path string, archs ...string) (digest string, err error) {
	return BundleWithFiles(ctx, p, dir, os.DirFS(dir), cache, path, archs...)
}

// BundleWithFiles is like Bundle, but takes the files of external steps from stepFiles.
func BundleWithFiles(ctx context.Context, p *plan.Plan, dir string, stepFiles fs.FS, cache, path string, archs ...string) (digest string, err error) {
	const op = "build bundle"
	if archs = slicesx.Distinct(archs); len(archs) == 0 {
		archs = []string{runtime.GOARCH}
	}
	if err := arch.Check(archs...); err != nil {
		return "", errs.Wrap(op, err)
	}
	p.SetArchs(archs)
	c := &bundle.Contents{Plan: p, Files: stepFiles}
	for _, a := range archs {
		archConnectors, err := connectors(p, cache, a)
		if err != nil {
			return "", errs.Wrap(op, err)
		}
		c.Connectors = append(c.Connectors, archConnectors...)
	}
	if p.Native {
		if err := os.MkdirAll(cache, 0o755); err != nil {
			return "", errs.Wrap(op, err)
		}
		tmp, err := os.MkdirTemp(cache, "program-")
		if err != nil {
			return "", errs.Wrap(op, err)
		}
		defer os.RemoveAll(tmp)
		for _, a := range archs {
			program := filepath.Join(tmp, a)
			if err := Program(ctx, Options{Plan: p, Dir: dir, Cache: cache, Output: program, Arch: a}); err != nil {
				return "", err
			}
			packed := program + ".zst"
			size, err := compress(packed, program)
			if err != nil {
				return "", errs.Wrap(op, err)
			}
			c.Programs = append(c.Programs, bundle.Program{OS: "linux", Arch: a, Size: size, Open: func() (io.ReadCloser, error) { return os.Open(packed) }})
		}
		if c.SBOM, err = bundle.SBOM(filepath.Join(tmp, archs[0]), p.Name); err != nil {
			return "", errs.Wrap(op, err)
		}
	}
	err = files.WriteFile(ctx, path, files.ModeShared, func(w io.Writer) (err error) {
		digest, err = bundle.Write(w, c)
		return err
	})
	if err != nil {
		return "", errs.Wrap(op, err)
	}
	return digest, nil
}

// compress compresses the program src to the file dst in the bundle's format, and returns the compressed size.
func compress(dst, src string) (size int64, err error) {
	in, err := os.Open(src)
	if err != nil {
		return 0, err
	}
	defer in.Close()
	out, err := os.Create(dst)
	if err != nil {
		return 0, err
	}
	if err := bundle.Compress(out, in); err != nil {
		return 0, errors.Join(err, out.Close())
	}
	info, err := out.Stat()
	if err != nil {
		return 0, errors.Join(err, out.Close())
	}
	return info.Size(), out.Close()
}
