package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/odcs"
)

// maxContract is the size limit for an imported contract file, in bytes. The parser uses about 30 times the file
// size in memory.
const maxContract = 8 << 20

// readODCS reads the schema specified as FILE or FILE#SCHEMA.
func readODCS(arg string) (odcs.Dataset, error) {
	file, schema, _ := strings.Cut(arg, "#")
	var data []byte
	f, err := os.Open(file)
	if err == nil {
		defer f.Close()
		data, err = io.ReadAll(io.LimitReader(f, maxContract+1))
	}
	if err != nil {
		return odcs.Dataset{}, errs.E(errs.Invalid, "read contract", "%w", err).WithHint("specify an Open Data Contract Standard file")
	}
	if len(data) > maxContract {
		return odcs.Dataset{}, errs.E(errs.Invalid, "read contract", "the file is larger than %d MiB", maxContract>>20).At(file).WithHint("put each schema in a separate file")
	}
	var d odcs.Dataset
	all, err := odcs.Describe(data)
	if err == nil {
		d, err = odcs.Choose(all, schema)
	}
	if n := len(d.Fields); n > dataset.MaxColumns {
		err = errs.E(errs.Invalid, "read contract", "schema %s has %d columns, but the limit is %d", d.Schema, n, dataset.MaxColumns).WithHint("split it into several datasets")
	}
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return d, e.At(file)
	}
	return d, err
}

func newCatalogImportCmd() *cobra.Command {
	var name string
	c := &cobra.Command{
		Use: "import FILE[#SCHEMA]", Short: "Import a dataset from an Open Data Contract Standard file", Args: exactArgs(1, "one FILE"),
		Long: `Import the columns, descriptions, owner, tags, terms and status of an Open Data Contract Standard 3.1
contract into the catalog. The dataset is created if it does not exist. If the contract has several
schemas, select one with FILE#SCHEMA.

Files written by "runink catalog export" include the dataset name; other files require --dataset.`,
		Example: "  runink catalog import orders.odcs.yaml --dataset analytics/file://out/orders.csv",
		RunE: withAPI(func(c *clusterCmd) error {
			d, err := readODCS(c.args[0])
			if err != nil {
				return err
			}
			if d.Name = cmp.Or(name, d.Name); d.Name == "" {
				return badInput(c, "the contract does not specify a dataset name").WithField("--dataset").WithHint("add --dataset HERD/URI")
			}
			a := d.About
			res, err := v1.NewCatalogServiceClient(c).Import(c.Context(), &v1.ImportCatalogRequest{Contract: filepath.Base(c.args[0]), Dataset: &v1.CatalogDataset{
				Name: d.Name, Owner: a.Owner, Description: a.Description, Tags: a.Tags, Terms: a.Terms, Deprecated: a.Deprecated,
				Columns: dataset.Columns(d.Fields, a.Columns),
			}})
			if err != nil {
				return err
			}
			return emit(c, res, func(w io.Writer) {
				row(w, fmt.Sprintf("imported %s at schema version %d", res.GetDataset().GetName(), res.GetDataset().GetVersion()))
				if len(res.GetImpact().GetChanges()) > 0 {
					printImpact(w, res.GetImpact())
				}
			})
		}),
	}
	c.Flags().StringVar(&name, "dataset", "", "dataset name (`HERD/URI`)")
	return withOutputFlag(c)
}

func newCatalogExportCmd() *cobra.Command {
	req := &v1.GetCatalogRequest{}
	c := &cobra.Command{
		Use: "export HERD/URI", Short: "Export a dataset as an Open Data Contract Standard 3.1 contract", Args: exactArgs(1, "one dataset (HERD/URI)"),
		Long: `Print a dataset's columns, descriptions, owner, tags and terms, along with the quality rules of the
pipeline that writes it. If no pipeline writes the dataset, the rules come from a pipeline that reads it.`,
		Example: "  runink catalog export analytics/file://out/orders.csv | tee exported.odcs.yaml",
		RunE: withAPI(func(c *clusterCmd) error {
			req.Name, req.QualityRules = c.args[0], req.Version == 0
			d, err := v1.NewCatalogServiceClient(c).Get(c.Context(), req)
			if err != nil {
				return err
			}
			out := odcs.Dataset{Schema: path.Base(d.GetName()), Name: d.GetName(), About: plan.About{
				Owner: d.GetOwner(), Deprecated: d.GetDeprecated(), Documentation: plan.Documentation{Description: d.GetDescription(), Tags: d.GetTags(), Terms: d.GetTerms()},
			}}
			out.Fields, out.About.Columns = dataset.Fields(d.GetColumns())
			q := d.GetQuality()
			out.Pipeline, out.Rules = q.GetBy().GetName(), dataset.StatedRules(q.GetRules())
			if q.GetUnknown() {
				eprintf(c, "warning: the contract has no quality rules because the last run of pipeline %s was deleted; run the pipeline and export again\n",
					sanitize(out.Pipeline))
			}
			text, err := odcs.Export(out, int(d.GetVersion()), dataset.NativeType)
			if err == nil {
				_, err = c.OutOrStdout().Write(text)
			}
			return err
		}),
	}
	c.Flags().Int32Var(&req.Version, "version", 0, "schema version to export, without quality rules (default: current version)")
	return c
}
