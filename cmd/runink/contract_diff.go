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
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/dataset"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
)

func newContractDiffCmd() *cobra.Command {
	var name string
	c := &cobra.Command{
		Use: "diff OLD NEW | diff FILE.dsl", Short: "Say whether a change of columns is breaking, and whom it breaks",
		Long: `Diff compares two lists of columns from the side of those who read the data. The verdict is breaking,
compatible, wording (only descriptions differ) or same. The exit code is 1 for a breaking change.

OLD and NEW are files of the Open Data Contract Standard (FILE.yaml[#SCHEMA]), Go contracts (FILE.go[#TYPE]) or
datasets of the catalog (HERD/URI[#VERSION]). If one of them is a dataset, or with --dataset, diff also lists
the pipelines and jobs that would break. With one FILE.dsl it compares all sources and sinks with the catalog.`,
		Example: `  runink contract diff orders-old.odcs.yaml orders.odcs.yaml
  runink contract diff analytics/file://out/orders.csv orders/order.go#Order
  runink contract diff flights.dsl`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 2 || len(args) == 1 && strings.EqualFold(filepath.Ext(args[0]), ".dsl") {
				return nil
			}
			return badUsage(c, "it takes two contracts, or one FILE.dsl")
		},
		RunE: func(c *cobra.Command, args []string) (err error) {
			d := &differ{c: c, dataset: name}
			defer d.close()
			out := &v1.CheckCatalogResponse{}
			if len(args) == 1 {
				out.Impacts, err = d.pipeline(args[0])
			} else {
				out.Impacts, err = d.contracts(args[0], args[1])
			}
			if err != nil {
				return err
			}
			if err := emit(c, out, func(w io.Writer) { printImpacts(w, out.GetImpacts()) }); err != nil {
				return err
			}
			if slices.ContainsFunc(out.GetImpacts(), func(im *v1.CatalogImpact) bool { return im.GetVerdict() == dataset.Breaking.String() }) {
				return programExit(exitFailed)
			}
			return nil
		},
	}
	c.Flags().StringVar(&name, "dataset", "", "list the readers of the dataset `HERD/URI` that would break")
	c.Flags().String("herd", "", "herd of a pipeline that has no @herd")
	addClientFlags(c)
	addOutputFlag(c)
	return c
}

// differ compares contracts. It connects to the cluster only if the comparison needs the catalog.
type differ struct {
	c       *cobra.Command
	api     *apiclient.Client
	dataset string // whose readers are listed
}

func (d *differ) catalog() (_ v1.CatalogServiceClient, err error) {
	if d.api == nil {
		d.api, err = dialAPI(d.c)
	}
	return v1.NewCatalogServiceClient(d.api), err
}

func (d *differ) close() {
	if d.api != nil {
		d.api.Close()
	}
}

func (d *differ) pipeline(file string) (impacts []*v1.CatalogImpact, err error) {
	if d.dataset != "" {
		return nil, badUsage(d.c, "a pipeline names its datasets itself, so --dataset does not apply")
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
		// A mistyped herd has no datasets, and would pass every check.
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

func (d *differ) contracts(oldArg, newArg string) ([]*v1.CatalogImpact, error) {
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
		err = errs.E(errs.NotFound, d.c.CommandPath(), "the catalog has no dataset %q", d.dataset).WithField("--dataset").WithHint("`runink catalog search` lists the datasets")
	}
	return res.GetImpacts(), err
}

// columns reads one side of a comparison.
func (d *differ) columns(arg string) ([]plan.Field, error) {
	if name, version, _ := strings.Cut(arg, "#"); strings.Contains(name, "://") {
		fields, err := d.ofCatalog(name, version)
		return fields, cmp.Or(err, noColumns(d.c, arg, fields))
	}
	return contractFile(d.c, arg, "a FILE.yaml, a FILE.go or a dataset HERD/URI")
}

// contractFile reads the columns of FILE.yaml[#SCHEMA] or FILE.go[#TYPE]. takes says what the command takes.
func contractFile(c *cobra.Command, arg, takes string) (fields []plan.Field, err error) {
	file, part, _ := strings.Cut(arg, "#")
	switch ext := strings.ToLower(filepath.Ext(file)); {
	case ext == ".go":
		fields, err = goContract(c, file, part)
	case ext == ".yaml" || ext == ".yml" || ext == ".json" || strings.HasPrefix(file, "/dev/"): // a shell's <(git show …)
		contract, err := readODCS(arg)
		if fields = contract.Fields; err != nil {
			return nil, err
		}
	default:
		return nil, badUsage(c, "%q is not %s", arg, takes)
	}
	return fields, cmp.Or(err, noColumns(c, arg, fields))
}

func noColumns(c *cobra.Command, arg string, fields []plan.Field) error {
	if len(fields) > 0 {
		return nil
	}
	return errs.E(errs.Invalid, c.CommandPath(), "%s has no columns", arg).WithHint("name a contract or dataset that has columns")
}

func (d *differ) ofCatalog(name, version string) ([]plan.Field, error) {
	number, err := strconv.ParseUint(cmp.Or(version, "0"), 10, 31)
	if err != nil {
		return nil, badUsage(d.c, "%q is not the number of a version", version)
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

// goContract reads a struct from a file by itself, so that an old copy may lie beside the new one. If the file needs others, it
// reads the file's package.
func goContract(c *cobra.Command, file, name string) ([]plan.Field, error) {
	source, err := os.ReadFile(file)
	if err != nil {
		return nil, errs.E(errs.Invalid, "read contract", "%w", err).WithHint("name a contract like contracts/order.go#Order")
	}
	alone, err := os.MkdirTemp("", "runink-contract-")
	if err != nil {
		return nil, errs.Wrap("read contract", err)
	}
	defer os.RemoveAll(alone)
	if err := os.WriteFile(filepath.Join(alone, strings.TrimSuffix(filepath.Base(file), filepath.Ext(file))+".go"), source, 0o600); err != nil {
		return nil, errs.Wrap("read contract", err)
	}
	if fields, diags, err := compile.GoContract(c.Context(), alone, name); err == nil && !diags.HasErrors() {
		return fields, nil
	}
	folder := filepath.Dir(file)
	fields, diags, err := compile.GoContract(c.Context(), folder, name)
	if err == nil && diags.HasErrors() {
		printDiagnostics(c.ErrOrStderr(), filepath.Join(folder, "..", "x"), diags)
		return nil, errs.E(errs.Invalid, "read contract", "%s has errors", file).WithHint("correct them, and run the command again")
	}
	return fields, err
}

func printImpacts(w io.Writer, impacts []*v1.CatalogImpact) {
	if len(impacts) == 0 {
		row(w, "the catalog has none of the pipeline's datasets yet")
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
		row(w, "  breaks", dataset.Broken(u))
	}
	if im.GetDeprecated() != "" {
		row(w, "  deprecated", im.GetDeprecated())
	}
}
