package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// coversDirective marks a long test. It appears in the test's doc comment, followed by the directories and files
// that the test covers. A directory includes its subdirectories. The test's own package is always covered.
const coversDirective = "//test:covers "

// findTasks returns the tasks of the repository at root, ordered by file.
func findTasks(ctx context.Context, root string) ([]task, error) {
	out, err := git(ctx, root, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	sources, err := findSources(ctx, root)
	if err != nil {
		return nil, err
	}
	tree := tree{files: slices.Sorted(slices.Values(splitAtNUL(out))), sums: map[string][sha256.Size]byte{}, digests: map[string][]byte{}}
	var tasks []task
	for _, file := range tree.files {
		text, err := os.ReadFile(filepath.Join(root, file))
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EISDIR) || file == costsFile { // this program writes costsFile
			continue
		}
		if err != nil {
			return nil, err
		}
		tree.sums[file] = sha256.Sum256(text)
		if covers, isPackage := sources[path.Dir(file)]; isPackage && strings.HasSuffix(file, "_test.go") {
			if tasks, err = addTests(tasks, file, text, covers); err != nil {
				return nil, err
			}
		}
	}
	for i, k := range tasks {
		if tasks[i].digest, err = tree.digest(k.covers); err != nil {
			return nil, fmt.Errorf("%s: %w", k.name(), err)
		}
	}
	return tasks, nil
}

var (
	testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)
	buildTag = regexp.MustCompile(`(?m)^//go:build (\w+)$`)
)

// addTests adds the tests of a file to tasks. sources covers what the package's tests are built from.
func addTests(tasks []task, file string, text []byte, sources []string) ([]task, error) {
	parsed, err := parser.ParseFile(token.NewFileSet(), file, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	pkg, tag := path.Dir(file), ""
	if m := buildTag.FindSubmatch(text[:parsed.Package]); m != nil {
		tag = string(m[1])
	}
	for _, decl := range parsed.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok || f.Recv != nil || f.Name.Name == "TestMain" || !testName.MatchString(f.Name.Name) {
			continue
		}
		test := f.Name.Name
		if covers := coveredBy(f); len(covers) > 0 {
			tasks = append(tasks, task{part: longPart(pkg, test), pkg: pkg, long: true, tests: []string{test}, covers: append(covers, pkg+"/*")})
			continue
		}
		for _, part := range partsOf(pkg, test, tag) {
			i := slices.IndexFunc(tasks, func(k task) bool { return k.part == part && k.pkg == pkg })
			if i < 0 {
				i = len(tasks)
				tasks = append(tasks, task{part: part, pkg: pkg, covers: sources})
			}
			tasks[i].tests = append(tasks[i].tests, test)
		}
	}
	return tasks, nil
}

// coveredBy returns the paths in a test's directives.
func coveredBy(f *ast.FuncDecl) []string {
	if f.Doc == nil {
		return nil
	}
	var covers []string
	for _, c := range f.Doc.List {
		if rest, ok := strings.CutPrefix(c.Text, coversDirective); ok {
			covers = append(covers, strings.Fields(rest)...)
		}
	}
	return covers
}

// tree is the content of the working tree.
type tree struct {
	files   []string
	sums    map[string][sha256.Size]byte
	digests map[string][]byte // by pattern, because many tasks cover the same packages
}

// digest hashes the names and contents of the covered files. Unlike a commit ID, the digest survives rebased or
// truncated history and includes uncommitted changes.
func (t tree) digest(covers []string) (string, error) {
	h := sha256.New()
	for _, pattern := range covers {
		if t.digests[pattern] == nil {
			t.digests[pattern] = t.digestOf(pattern)
		}
		if t.digests[pattern] == nil {
			return "", fmt.Errorf("the covered path %s is not a file or directory in the repository", pattern)
		}
		h.Write(t.digests[pattern])
	}
	return fmt.Sprintf("%x", h.Sum(nil)[:6]), nil
}

// digestOf returns nil if pattern covers no file.
func (t tree) digestOf(pattern string) []byte {
	h, found := sha256.New(), false
	for _, file := range t.files {
		if sum, exists := t.sums[file]; exists && covered(pattern, file) {
			found = true
			fmt.Fprintf(h, "%s %x\n", file, sum)
		}
	}
	if !found {
		return nil
	}
	return h.Sum(nil)
}

// covered reports whether file is the path in pattern or lies under it. The pattern DIR/* matches the files directly
// in DIR, and its testdata.
func covered(pattern, file string) bool {
	if dir, ok := strings.CutSuffix(pattern, "/*"); ok {
		return strings.HasPrefix(file, dir) && (path.Dir(file) == dir || strings.HasPrefix(file, dir+"/testdata/"))
	}
	return file == pattern || strings.HasPrefix(file, pattern+"/")
}

// git runs a git command in dir and returns its output.
func git(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir = dir
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %s", err, bytes.TrimSpace(exit.Stderr))
	}
	if err != nil {
		return "", fmt.Errorf("git %s: %w", args[0], err)
	}
	return string(out), nil
}
