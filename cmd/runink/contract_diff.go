package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/gotypes"
)

func newContractDiffCmd() *cobra.Command {
	var name string
	c := &cobra.Command{
		Use: "diff OLD NEW | diff FILE.dsl", Short: "Check a schema change for compatibility and list what it would break",
		Long: `Compare two schemas from the point of view of the data's consumers. The verdict is "breaking",
"compatible", "wording" (only descriptions differ) or "same". The exit code is 1 for a breaking change.

OLD and NEW are Open Data Contract Standard files (FILE.yaml[#SCHEMA]), Go contracts (FILE.go[#TYPE]) or
catalog datasets (HERD/URI[#VERSION]). If either is a dataset, or with --dataset, the output also lists
the pipelines and jobs that would break. Given a single FILE.dsl, compare all of the pipeline's sources
and sinks with the catalog.`,
		Example: `  runink contract diff orders-old.odcs.yaml orders.odcs.yaml
  runink contract diff analytics/file://out/orders.csv orders/order.go#Order
  runink contract diff flights.dsl`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 2 || len(args) == 1 && strings.EqualFold(filepath.Ext(args[0]), ".dsl") {
				return nil
			}
			return badUsage(c, "expected two contracts or one FILE.dsl")
		},
		RunE: func(c *cobra.Command, args []string) (err error) {
			d := &contractDiffer{c: c, dataset: name}
			defer d.close()
			out := &v1.CheckCatalogResponse{}
			if len(args) == 1 {
				out.Impacts, err = d.diffPipeline(args[0])
			} else {
				out.Impacts, err = d.diffContracts(args[0], args[1])
			}
			if err != nil {
				return err
			}
			if err := emit(c, out, func(w io.Writer) { printImpacts(w, out.GetImpacts()) }); err != nil {
				return err
			}
			if slices.ContainsFunc(out.GetImpacts(), func(im *v1.CatalogImpact) bool { return im.GetVerdict() == dataset.Breaking.String() }) {
				return clibase.ProgramExit(exitFailed)
			}
			return nil
		},
	}
	c.Flags().StringVar(&name, "dataset", "", "dataset (`HERD/URI`) whose readers to check")
	c.Flags().String("herd", "", "herd to use if the pipeline has no @herd")
	addClientFlags(c)
	return withOutputFlag(c)
}

// contractDiffer compares contracts. It connects to the cluster only if the comparison needs the catalog.
type contractDiffer struct {
	c       *cobra.Command
	api     *apiclient.Client
	dataset string // dataset whose readers are checked
}

func (d *contractDiffer) catalog() (_ v1.CatalogServiceClient, err error) {
	if d.api == nil {
		d.api, err = dialAPI(d.c)
	}
	return v1.NewCatalogServiceClient(d.api), err
}

func (d *contractDiffer) close() {
	if d.api != nil {
		d.api.Close()
	}
}

func (d *contractDiffer) diffPipeline(file string) (impacts []*v1.CatalogImpact, err error) {
	if d.dataset != "" {
		return nil, badUsage(d.c, "--dataset cannot be used with a pipeline, which specifies its own datasets")
	}
	r, err := compileForCluster(d.c.Context(), d.c.ErrOrStderr(), file)
	if err != nil {
		return nil, err
	}
	catalog, err := d.catalog()
	if err != nil {
		return nil, err
	}
	for _, p := range r.Plans {
		herd, err := herdOf(p, d.c.Flag("herd").Value.String())
		if err != nil {
			return nil, err
		}
		// Check that the herd exists. Otherwise a mistyped herd name would match no datasets, and no breaking change
		// would be reported.
		if _, err := v1.NewHerdServiceClient(d.api).Get(d.c.Context(), &v1.GetHerdRequest{Name: herd}); err != nil {
			return nil, err
		}
		res, err := catalog.Check(d.c.Context(), dataset.CheckRequest(herd, p, nil))
		if err != nil {
			return nil, err
		}
		impacts = append(impacts, res.GetImpacts()...)
	}
	return impacts, nil
}

func (d *contractDiffer) diffContracts(oldArg, newArg string) ([]*v1.CatalogImpact, error) {
	before, err := d.columns(oldArg)
	if err != nil {
		return nil, err
	}
	after, err := d.columns(newArg)
	if err != nil {
		return nil, err
	}
	if d.dataset == "" {
		return []*v1.CatalogImpact{dataset.Impact(dataset.Diff(before, after))}, nil
	}
	herd, uri, err := dataset.Split(d.dataset)
	if err != nil {
		return nil, err
	}
	catalog, err := d.catalog()
	if err != nil {
		return nil, err
	}
	res, err := catalog.Check(d.c.Context(), &v1.CheckCatalogRequest{
		Herd: herd, Ports: []*v1.CatalogPort{{Uri: uri, Written: true, Before: dataset.Columns(before, nil), Columns: dataset.Columns(after, nil)}},
	})
	if err == nil && len(res.GetImpacts()) == 0 {
		err = errs.E(errs.NotFound, d.c.CommandPath(), "dataset %q not found in the catalog", d.dataset).WithField("--dataset").WithHint("run `runink catalog search` to list datasets")
	}
	return res.GetImpacts(), err
}

// columns returns the columns of the contract file or catalog dataset that arg names.
func (d *contractDiffer) columns(arg string) ([]plan.Field, error) {
	if name, version, _ := strings.Cut(arg, "#"); strings.Contains(name, "://") {
		fields, err := d.catalogColumns(name, version)
		return fields, cmp.Or(err, requireColumns(d.c, arg, fields))
	}
	return contractFile(d.c, arg, "a FILE.yaml, a FILE.go or a dataset (HERD/URI)")
}

// contractFile reads the columns of FILE.yaml[#SCHEMA] or FILE.go[#TYPE]. expected describes the arguments that the
// command accepts, for the error message.
func contractFile(c *cobra.Command, arg, expected string) (fields []plan.Field, err error) {
	file, part, _ := strings.Cut(arg, "#")
	switch ext := strings.ToLower(filepath.Ext(file)); {
	case ext == ".go":
		fields, err = goContract(c, file, part)
	case ext == ".yaml" || ext == ".yml" || ext == ".json" || strings.HasPrefix(file, "/dev/"): // process substitution, such as <(git show …)
		contract, err := readODCS(arg)
		fields = contract.Fields
		if err != nil {
			return nil, err
		}
	default:
		return nil, badUsage(c, "%q is not %s", arg, expected)
	}
	return fields, cmp.Or(err, requireColumns(c, arg, fields))
}

func requireColumns(c *cobra.Command, arg string, fields []plan.Field) error {
	if len(fields) > 0 {
		return nil
	}
	return badInput(c, "%s has no columns", arg).WithHint("specify a contract or dataset that has columns")
}

func (d *contractDiffer) catalogColumns(name, version string) ([]plan.Field, error) {
	number, err := strconv.ParseUint(cmp.Or(version, "0"), 10, 31)
	if err != nil {
		return nil, badUsage(d.c, "invalid version number %q", version)
	}
	catalog, err := d.catalog()
	if err != nil {
		return nil, err
	}
	found, err := catalog.Get(d.c.Context(), &v1.GetCatalogRequest{Name: name, Version: int32(number), AsDeclared: true})
	fields, _ := dataset.Fields(found.GetColumns())
	d.dataset = cmp.Or(d.dataset, found.GetName())
	return fields, err
}

// goContract reads a struct from a Go file. It first compiles the file on its own, so that an old copy can sit in
// the same directory as the new one. If the file depends on other files, it compiles the whole package.
func goContract(c *cobra.Command, file, name string) ([]plan.Field, error) {
	source, err := os.ReadFile(file)
	if err != nil {
		return nil, errs.E(errs.Invalid, "read contract", "%w", err).WithHint("specify a contract such as contracts/order.go#Order")
	}
	tempDir, err := os.MkdirTemp("", "runink-contract-")
	if err != nil {
		return nil, errs.Wrap("read contract", err)
	}
	defer os.RemoveAll(tempDir)
	if err := os.WriteFile(filepath.Join(tempDir, strings.TrimSuffix(filepath.Base(file), filepath.Ext(file))+".go"), source, 0o600); err != nil {
		return nil, errs.Wrap("read contract", err)
	}
	if fields, diags, err := gotypes.Contract(c.Context(), tempDir, name); err == nil && !diags.HasErrors() {
		return fields, nil
	}
	dir := filepath.Dir(file)
	fields, diags, err := gotypes.Contract(c.Context(), dir, name)
	if err == nil && diags.HasErrors() {
		clibase.PrintDiagnostics(c.ErrOrStderr(), filepath.Join(dir, "..", "x"), diags)
		return nil, errs.E(errs.Invalid, "read contract", "%s has errors", file).WithHint("fix the errors and run the command again")
	}
	return fields, err
}

func printImpacts(w io.Writer, impacts []*v1.CatalogImpact) {
	if len(impacts) == 0 {
		row(w, "none of the pipeline's datasets are in the catalog yet")
	}
	for _, im := range impacts {
		printImpact(w, im)
	}
}

func printImpact(w io.Writer, im *v1.CatalogImpact) {
	title := im.GetVerdict()
	if im.GetDataset() != "" {
		title += ": " + im.GetDataset()
	}
	if im.GetBlock() != "" {
		title += fmt.Sprintf(" (%s %s)", map[bool]string{true: "sink", false: "source"}[im.GetWritten()], im.GetBlock())
	}
	row(w, title)
	for _, c := range im.GetChanges() {
		row(w, "  "+c.GetVerdict(), c.GetText())
	}
	for _, u := range im.GetBroken() {
		row(w, "  breaks", dataset.DescribeBrokenReader(u))
	}
	optionalRow(w, "  deprecated", im.GetDeprecated())
}
