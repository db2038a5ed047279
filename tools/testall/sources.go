package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// packageFormat prints a package, its embedded files, its imports, and the imports of its tests.
const packageFormat = `{{.ImportPath}};{{join .EmbedFiles " "}};{{join .Imports " "}};{{join .TestImports " "}} {{join .XTestImports " "}}`

type listedPackage struct{ files, imports, testImports []string }

// findSources returns what the tests of each package are built from: the module's requirements, and the directories
// and embedded files of the package and of all that it imports.
func findSources(ctx context.Context, root string) (map[string][]string, error) {
	listed, err := listPackages(ctx, root)
	if err != nil {
		return nil, err
	}
	sources := map[string][]string{}
	for pkg, p := range listed {
		covers := []string{path.Join(moduleOf(pkg+"/"), "go.mod")}
		seen := map[string]bool{}
		for next := append([]string{pkg}, p.testImports...); len(next) > 0; next = next[1:] {
			if imported, ours := listed[next[0]]; ours && !seen[next[0]] {
				seen[next[0]] = true
				covers = append(covers, imported.files...)
				next = append(next, imported.imports...)
			}
		}
		slices.Sort(covers)
		sources[pkg] = covers
	}
	return sources, nil
}

// listPackages returns the packages of all modules, by directory.
func listPackages(ctx context.Context, root string) (map[string]listedPackage, error) {
	listed := map[string]listedPackage{}
	for _, module := range modules {
		dir := filepath.Join(root, module)
		if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		cmd := command(ctx, dir, "go", "list", "-e", "-tags=vm,cluster,bench,"+sharedTag, "-f", packageFormat, "./...")
		cmd.Stderr = os.Stderr
		out, err := cmd.Output()
		if err != nil {
			return nil, fmt.Errorf("go list in %s: %w", module, err)
		}
		for line := range strings.Lines(toDirectories.Replace(string(out))) {
			fields := strings.Split(line, ";")
			pkg := fields[0]
			p := listedPackage{files: []string{pkg + "/*"}, imports: strings.Fields(fields[2]), testImports: strings.Fields(fields[3])}
			for file := range strings.FieldsSeq(fields[1]) {
				p.files = append(p.files, pkg+"/"+file)
			}
			listed[pkg] = p
		}
	}
	return listed, nil
}
