package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/project"
)

// belongsToProject reports whether check and test compile a file or directory with its project, against the plans upstream.
func belongsToProject(path string) bool {
	if info, err := os.Stat(path); err != nil || !info.IsDir() && filepath.Ext(path) != ".dsl" {
		return false
	}
	root := projectRootOf(path)
	absolute, err := filepath.Abs(path)
	return root != "" && err == nil && !project.Ignores(root, absolute)
}

// checkProject compiles the pipelines below path, and those upstream of them.
func checkProject(c *cobra.Command, path string) (checked, error) {
	o, err := locateProject(path)
	if err != nil {
		return checked{}, err
	}
	result := checked{path: o.shownFile(), diags: o.diags, report: func() { _ = o.report(c) }} // The caller looks for errors itself.
	if o.file == nil {
		return result, nil
	}
	if err := o.load(c, anyTarget); err != nil {
		return result, err
	}
	result.diags = o.diags
	named, err := o.named()
	if err != nil {
		return result, err
	}
	if err := o.Compile(c.Context(), named, project.Options{ForCluster: true, Existing: o.anyTables(c)}); err != nil {
		return result, err
	}
	tables := 0
	for _, x := range named {
		tables += len(x.Writes)
	}
	if o.part == "." {
		path = o.Name
	}
	summary := fmt.Sprintf("%s: %s, %s", path, plural(len(named), "pipeline"), plural(tables, "table"))
	if o.Target.Name != "" {
		summary += ", for target " + o.Target.Name
	}
	result.summaries = []string{summary}
	return result, nil
}

// testProject runs the tests of the pipelines below path. Each gets those parameters and secrets that it has.
func testProject(c *cobra.Command, path string, f *testFlags) (results []exampleResult, _ error) {
	o, err := openProject(c, path, anyTarget)
	if err != nil {
		return nil, err
	}
	named, err := o.named()
	if err != nil {
		return nil, err
	}
	if err := o.Compile(c.Context(), named, project.Options{Existing: o.anyTables(c)}); err != nil {
		return nil, err
	}
	if err := o.report(c); err != nil {
		return nil, err
	}
	_, secretsErr := clibase.SecretFlags(f.secrets)
	if err := cmp.Or(secretsErr, checkParamsUsed(c, named, f.params)); err != nil {
		return nil, err
	}
	for len(named) > 0 {
		file := named[0]
		merged, flags := &compile.Result{Dir: file.Result.Dir}, testFlags{params: map[string]string{}, record: f.record, update: f.update}
		for ; len(named) > 0 && named[0].Path == file.Path; named = named[1:] {
			x := named[0]
			merged.Plans = append(merged.Plans, x.Plan())
			merged.Examples = append(merged.Examples, x.Result.Examples...)
			maps.Copy(flags.params, declaredParams(x.Plan(), f.params))
			flags.secrets = append(flags.secrets, usedSecrets(x.Plan(), f.secrets)...)
		}
		more, err := testCompiled(c, o.shownPath(file), merged, &flags)
		if err != nil {
			return nil, err
		}
		results = append(results, more...)
	}
	return results, nil
}
