package gotypes

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/gomod"
	"github.com/runink/runink/pipeline/lang"
)

// goList runs go list in the user's module. It may return output together with an error.
func (w *Loader) goList(more ...string) ([]byte, error) {
	args := append([]string{"list", "-e"}, gomod.CompileFlags()...)
	// An early interrupt makes the go command leave its temporary directory behind, so give it one that we remove.
	tmp, err := os.MkdirTemp(os.Getenv("GOTMPDIR"), "runink-check-")
	if err != nil {
		return nil, fmt.Errorf("cannot create a temporary directory; check TMPDIR and GOTMPDIR: %w", err)
	}
	defer os.RemoveAll(tmp)
	env := append(os.Environ(), "CGO_ENABLED=0", "GOTMPDIR="+tmp)
	if w.modDir != "" {
		modfile, err := w.writeModfileWithSDK()
		if err != nil {
			return nil, err
		}
		defer os.RemoveAll(filepath.Dir(modfile))
		// Override GOFLAGS with read-only mode, so that a module missing from go.mod is reported instead of
		// downloaded.
		args = append(args, "-modfile="+modfile, "-mod=readonly")
		env = append(env, "GOWORK=off")
	}
	cmd := exec.CommandContext(w.ctx, "go", append(args, more...)...)
	cmd.Dir, cmd.Env = w.dir, env
	// The go command waits for its compilers if it is interrupted, but not if it is killed.
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 10 * time.Second
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return out, fmt.Errorf("go list: %w: %s", err, firstLine(stderr.String()))
	}
	return out, nil
}

// listExports gets the export data of the given packages and all their dependencies.
func (w *Loader) listExports(paths []string) {
	out, err := w.goList(append([]string{"-export", "-deps", "-json=ImportPath,Export,Error"}, paths...)...)
	if err != nil {
		w.listErr = err
	}
	dec := json.NewDecoder(bytes.NewReader(out))
	for {
		var p struct {
			ImportPath, Export string
			Error              *struct{ Err string }
		}
		if err := dec.Decode(&p); err != nil {
			if err != io.EOF && w.listErr == nil {
				w.listErr = fmt.Errorf("go list: %w", err)
			}
			return
		}
		if p.Export != "" {
			w.exports[p.ImportPath] = p.Export
		}
		if p.Error != nil && w.missingReasons[p.ImportPath] == "" {
			w.missingReasons[p.ImportPath] = w.missingReason(p.ImportPath, p.Error.Err)
		}
	}
}

// reasonDoesNotCompile is the import failure reason for a package whose own errors are reported separately, with
// their positions.
const reasonDoesNotCompile = "it does not compile"

// readOnlySuffix ends the go command's error about a package that no module in go.mod provides.
const readOnlySuffix = "disabled by -mod=readonly"

// compilerError matches an error line from the Go compiler: file, line, column and message.
var compilerError = lazyregexp.New(`(?m)^(\S.*\.go):(\d{1,9}):(\d{1,9}): (.*)$`)

// missingReason explains why the go command returned no export data for a package. Compiler errors in that package
// are added as diagnostics at their own positions.
func (w *Loader) missingReason(importPath, goOutput string) string {
	matches := compilerError().FindAllStringSubmatch(goOutput, -1)
	for _, m := range matches {
		file := filepath.ToSlash(m[1])
		if src, err := os.ReadFile(filepath.Join(w.dir, m[1])); err == nil {
			w.diags.AddSource(file, src)
		}
		line, _ := strconv.Atoi(m[2]) // cannot fail: the pattern allows at most nine digits
		col, _ := strconv.Atoi(m[3])
		w.diags.Add(lang.CodeGo, plan.Pos{File: file, Line: line, Col: col}, 1, "%s", m[4]).WithHint("%s", w.goHint(m[4]))
	}
	relDir, inModule := strings.CutPrefix(importPath, w.modPath+"/")
	switch {
	case len(matches) > 0:
		return reasonDoesNotCompile
	case !strings.HasSuffix(goOutput, readOnlySuffix):
		return strings.Join(strings.Fields(goOutput), " ") // keep all lines, because the later ones contain the command to run
	case inModule && w.modPath != "":
		return "this module has no package in directory " + relDir
	}
	return "no module in go.mod provides it; to add one: go get " + importPath // omit the go command's text about -mod=readonly, because the user did not set that flag
}

// writeModfileWithSDK writes a copy of the user's go.mod that uses the SDK embedded in this binary, as a build does.
// The copy is placed in a new temporary directory, and its path is returned.
func (w *Loader) writeModfileWithSDK() (string, error) {
	cache, err := gomod.DefaultCache()
	if err != nil {
		return "", err
	}
	cacheError := func(err error) error {
		return errs.E(errs.Invalid, "", "cannot write to the cache directory: %w", err).WithHint("set XDG_CACHE_HOME to a writable directory")
	}
	src, err := gomod.Unpack(cache)
	if err != nil {
		return "", cacheError(err)
	}
	tmp, err := os.MkdirTemp(cache, "check-")
	if err != nil {
		return "", cacheError(err)
	}
	modfile, err := gomod.Write(tmp, w.modDir, src, false)
	if err != nil {
		os.RemoveAll(tmp)
	}
	return modfile, err
}
