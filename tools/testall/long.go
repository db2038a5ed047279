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

// coversDirective stands in the comment of a long test, followed by the folders and files that the test covers. A
// folder includes those below it. The package of the test itself is always covered.
const coversDirective = "//test:covers "

// longTest is a test that `make test` runs only when it is chosen.
type longTest struct {
	pkg, test string
	covers    []string // relative to the root of the repository
	digest    string   // of the covered files as they are in the working tree
}

// name is the test as results and the record name it.
func (l longTest) name() string { return l.pkg + " " + l.test }

// findLong returns the long tests of the repository at root, by package and in the order of their files.
func findLong(ctx context.Context, root string) ([]longTest, error) {
	out, err := git(ctx, root, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	files := strings.FieldsFunc(out, func(r rune) bool { return r == 0 })
	slices.Sort(files)
	var tests []longTest
	sums := map[string][sha256.Size]byte{}
	for _, file := range files {
		text, err := os.ReadFile(filepath.Join(root, file))
		if errors.Is(err, fs.ErrNotExist) || file == recordFile { // deleted and not yet committed; written by this program
			continue
		}
		if err != nil {
			return nil, err
		}
		sums[file] = sha256.Sum256(text)
		if strings.HasSuffix(file, "_test.go") && bytes.Contains(text, []byte(coversDirective)) {
			found, err := longIn(file, text)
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

// longIn returns the tests of a file that have the directive.
func longIn(file string, text []byte) ([]longTest, error) {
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

// digest identifies the names and contents of the covered files. Unlike a commit, it stays the same when the history
// is rebased or cut, and it includes changes that are not committed.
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
			return "", fmt.Errorf("it covers %s, which is no file or folder of the repository", pattern)
		}
	}
	return fmt.Sprintf("%x", h.Sum(nil)[:6]), nil
}

// covered reports whether file is what pattern names, or is below it. DIR/* names the files of DIR and its testdata.
func covered(pattern, file string) bool {
	if dir, ok := strings.CutSuffix(pattern, "/*"); ok {
		return path.Dir(file) == dir || strings.HasPrefix(file, dir+"/testdata/")
	}
	return file == pattern || strings.HasPrefix(file, pattern+"/")
}

// git returns what a git command prints in dir.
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
