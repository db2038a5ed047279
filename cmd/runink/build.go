package main

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/builder"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/gomod"
	"github.com/runink/runink/pipeline/lang"
)

func newBuildCmd() *cobra.Command {
	var out, scenario string
	var archs []string
	c := &cobra.Command{
		Use:   "build FILE.dsl",
		Short: "Compile a pipeline into a bundle that a cluster can run",
		Long: `Compile a pipeline and write its bundle. A bundle contains the plan, a binary if the pipeline has Go
steps, and a software bill of materials (SBOM). Builds are reproducible: the same sources produce the
same digest. The bundle is the only file written to your directory.`,
		Example: `  runink build flights.dsl
  runink build flights.dsl --out /tmp/flights.bundle`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if err := useTarget(c, args[0], anyTarget); err != nil {
				return err
			}
			b, err := buildBundle(withUpstreamTables(c.Context(), c, args[0]), c.ErrOrStderr(), args[0], scenario, out, archs)
			if err != nil {
				return err
			}
			v := map[string]any{"path": b.Path, "digest": b.Digest, "bytes": b.Bytes, "plan": b.Plan.Name}
			return emitJSON(c, v, func(w io.Writer) {
				fmt.Fprintf(w, "%s\n%s, %.1f MiB\n", b.Path, b.Digest, float64(b.Bytes)/(1<<20))
			})
		},
	}
	c.Flags().StringVar(&out, "out", "", "output file (default: NAME.bundle next to the .dsl file)")
	c.Flags().StringVar(&scenario, "scenario", "", "scenario to build, if the file has more than one")
	addTargetFlag(c)
	addArchFlag(c, &archs)
	return withOutputFlag(c)
}

func addArchFlag(c *cobra.Command, archs *[]string) {
	c.Flags().StringSliceVar(archs, "arch", nil, "target `ARCHITECTURES` for Go steps and connectors: amd64, arm64 or both (default: this machine's)")
}

// builtBundle is a bundle on disk.
type builtBundle struct {
	Path   string
	Digest string
	Bytes  int64
	Plan   *plan.Plan
}

// buildBundle compiles a .dsl file and writes its bundle to out, or to NAME.bundle next to the file if out is empty.
// It prints diagnostics to stderr.
func buildBundle(ctx context.Context, stderr io.Writer, file, scenario, out string, archs []string) (*builtBundle, error) {
	r, err := compileForCluster(ctx, stderr, file)
	if err != nil {
		return nil, err
	}
	p, err := pickScenario(r, file, scenario)
	if err != nil {
		return nil, err
	}
	if out == "" {
		out = filepath.Join(filepath.Dir(file), p.Name+".bundle")
	}
	return buildPlan(ctx, stderr, r, p, out, archs)
}

// buildPlan writes the bundle of one of r's plans.
func buildPlan(ctx context.Context, stderr io.Writer, r *compile.Result, p *plan.Plan, out string, archs []string) (*builtBundle, error) {
	recordOrigins(ctx, stderr, p, nil)
	return writeBundleWithFiles(ctx, p, r.Dir, r.Files, out, archs)
}

// writeBundle writes the bundle of a plan that was compiled in dir.
func writeBundle(ctx context.Context, p *plan.Plan, dir, out string, archs []string) (*builtBundle, error) {
	return writeBundleWithFiles(ctx, p, dir, os.DirFS(dir), out, archs)
}

func writeBundleWithFiles(ctx context.Context, p *plan.Plan, dir string, stepFiles fs.FS, out string, archs []string) (*builtBundle, error) {
	cache, err := gomod.DefaultCache()
	if err != nil {
		return nil, errs.Wrap("build", err)
	}
	digest, err := builder.BundleWithFiles(ctx, p, dir, stepFiles, cache, out, archs...)
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(out)
	if err != nil {
		return nil, errs.Wrap("build", err)
	}
	return &builtBundle{Path: out, Digest: digest, Bytes: info.Size(), Plan: p}, nil
}

// pickScenario selects a plan by its scenario name or its own name.
func pickScenario(r *compile.Result, file, scenario string) (*plan.Plan, error) {
	if scenario == "" && len(r.Plans) == 1 {
		return r.Plans[0], nil
	}
	var names []string
	for _, p := range r.Plans {
		if scenario != "" && (p.Name == scenario || p.Scenario == scenario) {
			return p, nil
		}
		names = append(names, p.Name)
	}
	if scenario == "" {
		return nil, errs.E(errs.Invalid, "build", "%s has %d scenarios", file, len(r.Plans)).WithField("--scenario").
			WithHint("choose one with --scenario: %s", strings.Join(names, ", "))
	}
	e := errs.E(errs.NotFound, "build", "%s has no scenario %q", file, scenario).WithField("--scenario")
	if suggestion := lang.DidYouMean(scenario, names); suggestion != "" {
		return nil, e.WithHint("%s", suggestion)
	}
	return nil, e.WithHint("available scenarios: %s", strings.Join(names, ", "))
}
