// Package builder builds a bundle's program. It generates code for a plan and compiles it inside the user's module,
// leaving nothing behind in the user's tree.
//
// It guarantees the following:
//   - No file is modified or added in the user's tree. The generated package exists only in an overlay, and its
//     requirements only in a temporary go.mod.
//   - The same sources, plan and Go toolchain produce the same bytes, regardless of their location.
//   - Nothing is downloaded if the modules are already in the module cache.
//   - The engine and sdk sources are the ones embedded in this binary, so no checkout of the project is needed.
//
// It runs `go build`, but never runs the resulting program.
package builder

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/codegen"
	"github.com/runink/runink/pipeline/gomod"
)

// These directories exist only in the overlay, not on disk. The overlay places the embedded sources inside the
// user's module, because Go records the path of a replacement module in the binary, and a path in the cache would
// differ from machine to machine.
const (
	mainDir   = "runink_generated_main"
	sourceDir = "runink_generated_source"
)

// Options specifies what to build and where.
type Options struct {
	Plan *plan.Plan
	Dir  string // directory of the .dsl file, inside the user's module
	// Cache is the directory that keeps the unpacked sources between builds. They are content-addressed, so
	// different versions of this binary and concurrent builds can share it.
	Cache  string
	Output string // path of the program; an existing file is replaced
	Arch   string // a GOARCH value; empty means this machine's
}

// Program compiles the program for a native plan.
//
// Errors: errs.Unavailable if there is no Go toolchain; errs.Invalid, with the compiler's output, if the user's
// module or code does not build.
func Program(ctx context.Context, o Options) error {
	const op = "build program"
	files, err := codegen.Generate(o.Plan)
	if err != nil {
		return errs.Wrap(op, err)
	}
	if slices.ContainsFunc(o.Plan.Blocks, func(b plan.Block) bool { return b.ReadOptions != nil && b.ReadOptions.NeedsExtraDecoder() }) {
		files["extras.go"] = []byte("package main\n\nimport _ \"" + gomod.Engine + "/pipeline/format/extras\"\n")
	}
	src, err := gomod.Unpack(o.Cache)
	if err != nil {
		return errs.Wrap(op, err)
	}
	tmp, err := os.MkdirTemp(o.Cache, "build-")
	if err != nil {
		return errs.Wrap(op, err)
	}
	defer os.RemoveAll(tmp)
	dir, err := filepath.Abs(o.Dir)
	if err == nil { // The go command matches overlay entries against real paths.
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return errs.Wrap(op, err)
	}
	modDir, err := findModule(dir)
	if err != nil {
		return errs.Wrap(op, err)
	}
	overlay, err := writeOverlay(tmp, dir, modDir, src, files)
	if err != nil {
		return errs.Wrap(op, err)
	}
	modfile, err := gomod.Write(tmp, modDir, "./"+sourceDir, true)
	if err != nil {
		return errs.Wrap(op, err)
	}
	out, err := filepath.Abs(o.Output)
	if err != nil {
		return errs.Wrap(op, err)
	}
	link := "-ldflags=-s -w -buildid="
	cmd := exec.CommandContext(ctx, "go", slices.Concat([]string{"build"}, gomod.CompileFlags(), []string{
		"-overlay", overlay, "-modfile", modfile, "-mod=mod", "-buildvcs=false", link, "-o", out, "./" + mainDir,
	})...)
	cmd.Dir = dir
	// An early interrupt makes the go command leave its temporary directory behind, so put that directory inside
	// tmp.
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off", "GOOS=linux", "GOARCH="+cmp.Or(o.Arch, runtime.GOARCH), "GOTMPDIR="+tmp)
	// The go command waits for its compilers if it is interrupted, but not if it is killed.
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 10 * time.Second
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	err = cmd.Run()
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return errs.Wrap(op, ctx.Err())
	case errors.Is(err, exec.ErrNotFound):
		return errs.E(errs.Unavailable, op, "%w", err).WithHint("install Go from https://go.dev/dl; Go steps are compiled on this machine")
	}
	return errs.E(errs.Invalid, op, "go build: %w\n%s", err, strings.TrimRight(stderr.String(), "\n")).
		WithHint("fix the compiler errors; runink check shows the location of most of them")
}

// writeOverlay writes the generated files under tmp and returns the path of an overlay file for the go command. The
// overlay presents those files as a package in dir, and the unpacked sources in src as a directory of the module.
func writeOverlay(tmp, dir, modDir, src string, files map[string][]byte) (string, error) {
	replace := map[string]string{}
	for n, data := range files {
		filePath := filepath.Join(tmp, "main", filepath.FromSlash(n))
		if err := os.MkdirAll(filepath.Dir(filePath), 0o755); err != nil {
			return "", err
		}
		if err := os.WriteFile(filePath, data, 0o644); err != nil {
			return "", err
		}
		replace[filepath.Join(dir, mainDir, filepath.FromSlash(n))] = filePath
	}
	sources, err := gomod.Sources()
	if err != nil {
		return "", err
	}
	for n := range sources {
		n = filepath.FromSlash(n)
		replace[filepath.Join(modDir, sourceDir, n)] = filepath.Join(src, n)
	}
	b, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(tmp, "overlay.json")
	return path, os.WriteFile(path, b, 0o644)
}

// findModule returns the root directory of the Go module that contains dir.
func findModule(dir string) (string, error) {
	for d := dir; ; d = filepath.Dir(d) {
		if _, err := os.Stat(filepath.Join(d, "go.mod")); err == nil {
			return d, nil
		}
		if d == filepath.Dir(d) {
			return "", errs.E(errs.Invalid, "", "no go.mod found in %s or any parent directory", dir).
				WithHint("run go mod init <path> in the directory of the .dsl file")
		}
	}
}
