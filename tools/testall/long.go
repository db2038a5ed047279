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
	"slices"
	"strings"
)

// coversDirective marks a long test. It appears in the test's doc comment, followed by the directories and files
// that the test covers. A directory includes its subdirectories. The test's own package is always covered.
const coversDirective = "//test:covers "

// longTest is a test that `make test` runs only when it is selected.
type longTest struct {
	pkg, test string
	covers    []string // relative to the repository root
	digest    string   // digest of the covered files in the working tree
}

// name returns the name under which the test appears in results and in the record.
func (l longTest) name() string { return l.pkg + " " + l.test }

// findLong returns the long tests of the repository at root, ordered by package and file.
func findLong(ctx context.Context, root string) ([]longTest, error) {
	out, err := git(ctx, root, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	files := splitAtNUL(out)
	slices.Sort(files)
	var tests []longTest
	sums := map[string][sha256.Size]byte{}
	for _, file := range files {
		text, err := os.ReadFile(filepath.Join(root, file))
		if errors.Is(err, fs.ErrNotExist) || file == costsFile { // an uncommitted deletion, or the file that this program writes
			continue
		}
		if err != nil {
			return nil, err
		}
		sums[file] = sha256.Sum256(text)
		if strings.HasSuffix(file, "_test.go") && bytes.Contains(text, []byte(coversDirective)) {
			found, err := parseLongTests(file, text)
			if err != nil {
				return nil, err
			}
			tests = append(tests, found...)
		}
	}
	for i, l := range tests {
		if tests[i].digest, err = digest(files, sums, l.covers); err != nil {
			return nil, fmt.Errorf("%s: %w", l.name(), err)
		}
	}
	return tests, nil
}

// parseLongTests returns the tests in a file that have the directive.
func parseLongTests(file string, text []byte) ([]longTest, error) {
	parsed, err := parser.ParseFile(token.NewFileSet(), file, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var tests []longTest
	for _, decl := range parsed.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok || f.Doc == nil {
			continue
		}
		var covers []string
		for _, c := range f.Doc.List {
			if rest, ok := strings.CutPrefix(c.Text, coversDirective); ok {
				covers = append(covers, strings.Fields(rest)...)
			}
		}
		if len(covers) > 0 {
			tests = append(tests, longTest{pkg: path.Dir(file), test: f.Name.Name, covers: append(covers, path.Dir(file)+"/*")})
		}
	}
	return tests, nil
}

// digest hashes the names and contents of the covered files. Unlike a commit ID, the digest survives rebased or
// truncated history and includes uncommitted changes.
func digest(files []string, sums map[string][sha256.Size]byte, covers []string) (string, error) {
	h := sha256.New()
	for _, pattern := range covers {
		found := false
		for _, file := range files {
			if sum, exists := sums[file]; exists && covered(pattern, file) {
				found = true
				fmt.Fprintf(h, "%s %x\n", file, sum)
			}
		}
		if !found {
			return "", fmt.Errorf("the covered path %s is not a file or directory in the repository", pattern)
		}
	}
	return fmt.Sprintf("%x", h.Sum(nil)[:6]), nil
}

// covered reports whether file is the path in pattern or lies under it. The pattern DIR/* matches the files directly
// in DIR, and its testdata.
func covered(pattern, file string) bool {
	if dir, ok := strings.CutSuffix(pattern, "/*"); ok {
		return path.Dir(file) == dir || strings.HasPrefix(file, dir+"/testdata/")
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
