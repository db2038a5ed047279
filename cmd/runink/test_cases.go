package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/golden"
)

// testCases runs the golden-file test cases of all scenarios in a file.
func testCases(c *cobra.Command, file string, r *compile.Result, f *testFlags) (out []exampleResult, err error) {
	cases, err := golden.Find(file, r.Plans)
	if err != nil {
		return nil, err
	}
	for i, p := range r.Plans {
		for _, tc := range cases[i] {
			result := exampleResult{Path: file, Case: tc.Dir}
			if result.Err, err = testCase(c, file, r.Dir, p, &tc, f); err != nil {
				return nil, err
			}
			result.OK = result.Err == ""
			out = append(out, result)
		}
	}
	return out, nil
}

// testCase runs one test case and returns the reason for its failure, or "" if it passed. An error means that
// testing cannot continue.
func testCase(c *cobra.Command, file, dir string, p *plan.Plan, tc *golden.Case, f *testFlags) (failure string, err error) {
	secrets, err := localSecrets(p.WithBaseDir(filepath.Dir(file)), f.secrets, os.LookupEnv)
	if err != nil {
		return "", err
	}
	out, err := os.MkdirTemp("", "runink-test-")
	if err != nil {
		return "", errs.Wrap("test", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(out)) }()
	p = tc.Plan(p, out)
	if err := runCase(c, file, dir, p, tc, f, secrets); c.Context().Err() != nil {
		return "", errs.Wrap("test", c.Context().Err())
	} else if err != nil {
		return fmt.Sprintf("%s: %s", tc.Dir, cmp.Or(errorWithHint(err), "the run failed")), nil
	}
	if !f.update {
		differences, err := tc.Compare(p, out)
		return strings.Join(differences, "\n"), err
	}
	changed, err := tc.Update(p, out)
	for _, name := range changed {
		eprintLine(c, "updated", name)
	}
	return "", err
}

// errorWithHint formats an error with its hint. It returns "" for an error that the pipeline process has already
// printed.
func errorWithHint(err error) string {
	if hint := errs.HintOf(err); hint != "" {
		return err.Error() + "\n  hint: " + hint
	}
	return err.Error()
}

func runCase(c *cobra.Command, file, dir string, p *plan.Plan, tc *golden.Case, f *testFlags, secrets map[string][]byte) error {
	params := f.paramsFor(p)
	maps.Copy(params, tc.Params)
	params, err := engine.Resolve(p, params)
	if err != nil {
		return err
	}
	inputs := map[string]string{}
	for source, path := range tc.Inputs {
		if inputs[source], err = filepath.Abs(path); err != nil {
			return err
		}
	}
	_, err = runBatch(c, localBatch{plan: p, file: file, dir: dir, params: params, inputs: inputs, secrets: secrets, llmEnv: llmReplayEnv(dir, p, f.record)})
	return err
}
