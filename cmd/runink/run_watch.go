package main

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/lang/projectroot"
)

// watchInterval is how often --watch compares the files. Unlike inotify, polling by name also works after an editor
// has replaced a file, through symbolic links, and on network file systems.
const watchInterval = 100 * time.Millisecond

var errWatchStdin = errs.E(errs.Invalid, "run locally", "standard input cannot be read again").WithField("--watch").WithHint("read a file instead, with --input SOURCE=FILE")

// watchLocal runs a pipeline again whenever its code changes, until the command is interrupted.
func watchLocal(c *cobra.Command, file string, f runFlags) error {
	if _, err := os.Stat(file); err != nil {
		return errs.E(errs.NotFound, "run locally", "%w", err).WithHint("specify the path of a .dsl file")
	}
	for {
		code := findCode(file)
		ctx, cancel := context.WithCancel(c.Context())
		var watcher sync.WaitGroup
		watcher.Go(func() {
			code.awaitChange(ctx)
			cancel()
		})
		err := runLocal(clibase.WithContext(ctx, c), file, f)
		if err == errWatchStdin {
			cancel()
			watcher.Wait()
			return err
		}
		if err != nil && !errors.Is(err, context.Canceled) {
			errs.Print(c.ErrOrStderr(), err, c.CommandPath())
		}
		if ctx.Err() == nil {
			eprintf(c, "watching for changes; press Ctrl-C to stop\n")
		}
		if watcher.Wait(); c.Context().Err() != nil {
			return nil
		}
		eprintf(c, "\nrunning %s again\n", file)
	}
}

// pipelineCode lists the files that define a pipeline. It has no data files, so outputs never cause another run.
type pipelineCode struct {
	files, goDirs []string
	initial       fileVersions
}

// fileVersions holds nil for a file that cannot be found. The run reports why.
type fileVersions map[string]fs.FileInfo

func (v fileVersions) add(path string) {
	v[path] = nil
	if info, err := os.Stat(path); err == nil && !info.IsDir() { // A directory would change with the outputs in it.
		v[path] = info
	}
}

func (v fileVersions) equal(other fileVersions) bool {
	return maps.EqualFunc(v, other, func(a, b fs.FileInfo) bool {
		return a == nil && b == nil || os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
	})
}

// findCode uses only the syntax of the file, because a pipeline that does not compile must be watched too.
func findCode(file string) *pipelineCode {
	code, beforeRead := &pipelineCode{files: []string{file}}, fileVersions{}
	beforeRead.add(file)
	dir, usesGo := filepath.Dir(file), false
	src, _ := os.ReadFile(file) // The run reports the error.
	parsed := lang.Parse(file, src, &lang.Diagnostics{})
	root := projectroot.Find(dir)
	if root != "" {
		code.files = append(code.files, filepath.Join(root, projectroot.FileName))
	}
	used := compile.UsedDirectories(parsed, dir, root)
	add := func(name string) {
		if alias, rest, _ := strings.Cut(name, "/"); used[alias] != "" {
			code.files = append(code.files, filepath.Join(used[alias], rest))
		} else {
			code.files = append(code.files, filepath.Join(dir, name))
		}
	}
	addContract := func(a *lang.Arg) {
		if a != nil {
			name, _, _ := strings.Cut(a.Value.Text, "#")
			add(name)
			usesGo = usesGo || graph.IsGoName(name[strings.LastIndexByte(name, '.')+1:])
		}
	}
	for _, sc := range parsed.Scenarios {
		for _, b := range sc.Blocks {
			for _, m := range b.Mod("contract") {
				addContract(m.Positional(0))
			}
			switch first, prompt := b.Head.Positional(0), b.Head.Arg("prompt"); {
			case b.QueryFile() != "":
				add(b.QueryFile())
			case b.Head.Name == "llm" && prompt != nil:
				add(prompt.Value.Text)
				addContract(b.Head.Arg("output"))
			case b.Head.Name == "step" && first != nil && graph.IsExternalName(first.Value.Text):
				script, _, _ := strings.Cut(first.Value.Text, ":")
				add(script)
				addContract(b.Head.Arg("output"))
			case b.Head.Name == "step" && first != nil && graph.IsGoName(first.Value.Text):
				usesGo = true
			}
		}
	}
	if usesGo {
		add("go.mod")
		code.goDirs = append(goDirsBelow(dir), dir, filepath.Join(dir, "contracts"))
		code.goDirs = slices.AppendSeq(code.goDirs, maps.Values(used))
	}
	code.initial = code.versions()
	maps.Copy(code.initial, beforeRead)
	return code
}

// goEntries returns the Go source files and the subdirectories in dir that the go command would use.
func goEntries(dir string) (sources, dirs []string) {
	entries, _ := os.ReadDir(dir) // If the pipeline needs the directory, the run reports the error.
	for _, e := range entries {
		switch name := e.Name(); {
		case name[0] == '.', name[0] == '_', name == "testdata", strings.HasSuffix(name, "_test.go"):
		case e.IsDir():
			dirs = append(dirs, filepath.Join(dir, name))
		case strings.HasSuffix(name, ".go"):
			sources = append(sources, filepath.Join(dir, name))
		}
	}
	return sources, dirs
}

func goDirsBelow(dir string) (found []string) {
	sources, dirs := goEntries(dir)
	if len(sources) > 0 {
		found = append(found, dir)
	}
	for _, sub := range dirs {
		found = append(found, goDirsBelow(sub)...)
	}
	return found
}

func (p *pipelineCode) versions() fileVersions {
	paths, v := slices.Clone(p.files), fileVersions{}
	for _, dir := range p.goDirs {
		sources, _ := goEntries(dir)
		paths = append(paths, sources...)
	}
	for _, path := range paths {
		v.add(path)
	}
	return v
}

// awaitChange returns when ctx is done, or when the files have changed and then stayed the same for one interval. The
// delay lets an editor finish saving.
func (p *pipelineCode) awaitChange(ctx context.Context) {
	for previous := p.initial; retry.Sleep(ctx, watchInterval) == nil; {
		now := p.versions()
		if !now.equal(p.initial) && now.equal(previous) {
			return
		}
		previous = now
	}
}
