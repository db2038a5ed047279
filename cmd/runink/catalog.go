package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/data/dataset"
)

func newCatalogCmd() *cobra.Command {
	return clientGroup(&cobra.Command{
		Use: "catalog", Short: "Search and document datasets in the data catalog",
		Long: `The catalog lists the datasets that runs have read or written, and those reported by other tools.
It tracks their columns and schema versions. Users can add owners, descriptions, tags and glossary terms.
Dataset names have the form HERD/URI.`,
		Example: "  runink catalog search customer email",
	}, newCatalogSearchCmd(), newCatalogGetCmd(), newCatalogSetCmd(), newCatalogQualityCmd(), newCatalogImportCmd(), newCatalogExportCmd(),
		newCatalogDeleteCmd(), newCatalogTermCmd())
}

func newCatalogSearchCmd() *cobra.Command {
	req := &v1.SearchCatalogRequest{}
	c := &cobra.Command{
		Use: "search [WORD...]", Short: "Search datasets by name, column, description or tag", Args: cobra.ArbitraryArgs,
		Long: `List the datasets that match every WORD, best match first. Matching is case-insensitive and includes
partial words. Without arguments, list all datasets in the herds that you can view.`,
		Example: "  runink catalog search customer email\n  runink catalog search --pii --herd analytics",
		RunE: withAPI(func(c *clusterCmd) error {
			req.Query = strings.Join(c.args, " ")
			return emitReply(c, v1.NewCatalogServiceClient(c).Search, req, func(w io.Writer, found *v1.SearchCatalogResponse) {
				row(w, "DATASET", "OWNER", "TAGS", "MATCHING COLUMNS", "DESCRIPTION")
				for _, d := range found.GetDatasets() {
					text, _, _ := strings.Cut(d.GetDescription(), "\n")
					if d.GetDeprecated() != "" {
						text = strings.TrimSpace("(deprecated) " + text)
					}
					row(w, d.GetName(), d.GetOwner(), joinWithCommas(d.GetTags()), joinWithCommas(d.GetMatchedColumns()), text)
				}
				if nextOffset := int(req.GetOffset()) + len(found.GetDatasets()); nextOffset < int(found.GetTotal()) {
					fmt.Fprintf(w, "%d datasets match; use --offset %d for the next page\n", found.GetTotal(), nextOffset)
				}
			})
		}),
	}
	f := c.Flags()
	f.StringVar(&req.Herd, "herd", "", "filter by herd")
	f.StringVar(&req.Tag, "tag", "", "filter by dataset or column tag")
	f.StringVar(&req.Term, "term", "", "filter by glossary term on the dataset or a column")
	f.StringVar(&req.Owner, "owner", "", "filter by owner")
	f.BoolVar(&req.Pii, "pii", false, "only datasets with an unmasked pii column")
	f.Int32Var(&req.Limit, "limit", 0, "maximum number of datasets to show, up to 1000 (default 50)")
	f.Int32Var(&req.Offset, "offset", 0, "number of matches to skip")
	return withOutputFlag(c)
}

func joinWithCommas(list []string) string { return strings.Join(list, ", ") }

func newCatalogGetCmd() *cobra.Command {
	req := &v1.GetCatalogRequest{}
	c := &cobra.Command{
		Use: "get HERD/URI", Short: "Show a dataset's columns, versions, writers and readers", Args: exactArgs(1, "one dataset (HERD/URI)"),
		Example: "  runink catalog get analytics/file://out/orders.csv",
		RunE: withAPI(func(c *clusterCmd) error {
			req.Name = c.args[0]
			return emitReply(c, v1.NewCatalogServiceClient(c).Get, req, printDataset)
		}),
	}
	c.Flags().Int32Var(&req.Version, "version", 0, "schema version to show (default: current version)")
	return withOutputFlag(c)
}

func printDataset(w io.Writer, d *v1.CatalogDataset) {
	row(w, "dataset", d.GetName())
	printFacts(w, [][2]string{
		{"deprecated", d.GetDeprecated()},
		{"owner", d.GetOwner()},
		{"description", strings.Join(strings.Fields(d.GetDescription()), " ")},
		{"tags", joinWithCommas(d.GetTags())},
		{"terms", joinWithCommas(d.GetTerms())},
		{"last seen", formatTime(d.GetSeen())},
	})
	printHeader := func(i int, titles ...any) {
		if i == 0 {
			nextTable(w, titles...)
		}
	}
	for i, c := range d.GetColumns() {
		printHeader(i, "COLUMN", "TYPE", "PII", "TAGS", "TERMS", "DESCRIPTION")
		typ := cmp.Or(c.GetLogicalType(), c.GetType())
		if c.GetNullable() && typ != "" {
			typ += ", nullable"
		}
		piiText := c.GetPii()
		if piiText != "" && d.GetMasked() {
			piiText += " (masked)"
		}
		row(w, c.GetName(), typ, piiText, joinWithCommas(c.GetTags()), joinWithCommas(c.GetTerms()), strings.Join(strings.Fields(c.GetDescription()), " "))
	}
	for i, v := range d.GetVersions() {
		printHeader(i, "VERSION", "SINCE", "CHANGE", "CONTRACT", "REPORTED BY")
		number := fmt.Sprint(v.GetVersion())
		if v.GetVersion() == d.GetVersion() {
			number += " (shown)"
		}
		row(w, number, formatTime(v.GetTime()), v.GetVerdict(), v.GetContract(), v.GetOrigin())
	}
	for _, part := range []struct {
		title string
		users []*v1.CatalogUser
	}{{"WRITTEN BY", d.GetWriters()}, {"READ BY", d.GetReaders()}} {
		for i, u := range part.users {
			printHeader(i, part.title, "LAST RUN", "TIME")
			row(w, u.GetKind()+" "+u.GetName(), u.GetRun(), formatTime(u.GetTime()))
		}
	}
	for i, t := range d.GetGlossary() {
		printHeader(i, "TERM", "DEFINITION")
		row(w, t.GetName(), t.GetDefinition())
	}
}

func newCatalogSetCmd() *cobra.Command {
	edit := &v1.CatalogEdit{}
	c := &cobra.Command{
		Use: "set HERD/URI", Short: "Set a dataset's owner, description, tags, terms or deprecation notice", Args: exactArgs(1, "one dataset (HERD/URI)"),
		Long: `Update the fields given as flags and leave the others unchanged. An empty string removes a value.
With --column, the description, tags and terms apply to that column.`,
		Example: `  runink catalog set analytics/file://out/orders.csv --owner sales-data --description 'Paid orders' --tag gold
  runink catalog set analytics/file://out/orders.csv --column total --term 'net revenue'
  runink catalog set analytics/file://out/orders.csv --deprecated 'Use out/orders_v2.csv.'`,
		RunE: withAPI(func(c *clusterCmd) error {
			flagIfSet := func(flag string) *string {
				if f := c.Flags().Lookup(flag); f.Changed {
					return new(f.Value.String())
				}
				return nil
			}
			edit.Description = flagIfSet("description")
			req := &v1.SetCatalogRequest{Name: c.args[0], Owner: flagIfSet("owner"), Deprecated: flagIfSet("deprecated"), Edits: []*v1.CatalogEdit{edit}}
			switch datasetLevel := req.Owner != nil || req.Deprecated != nil; {
			case datasetLevel && edit.Column != "":
				return badUsage(c, "--owner and --deprecated apply to the whole dataset and cannot be combined with --column")
			case !datasetLevel && edit.Description == nil && len(edit.AddTags)+len(edit.RemoveTags)+len(edit.AddTerms)+len(edit.RemoveTerms) == 0:
				return badUsage(c, "nothing to change: specify at least one field")
			}
			return emitReply(c, v1.NewCatalogServiceClient(c).Set, req, printDataset)
		}),
	}
	f := c.Flags()
	f.String("owner", "", "person or team responsible for the dataset")
	f.String("description", "", "description of the dataset or column")
	f.String("deprecated", "", "deprecation notice, shown as a warning for pipelines that read the dataset")
	f.StringVar(&edit.Column, "column", "", "`NAME` of the column to update")
	f.StringSliceVar(&edit.AddTags, "tag", nil, "tags to add")
	f.StringSliceVar(&edit.RemoveTags, "remove-tag", nil, "tags to remove")
	f.StringSliceVar(&edit.AddTerms, "term", nil, "glossary terms to add")
	f.StringSliceVar(&edit.RemoveTerms, "remove-term", nil, "glossary terms to remove")
	return withOutputFlag(c)
}

func newCatalogQualityCmd() *cobra.Command {
	req := &v1.CatalogQualityRequest{}
	c := &cobra.Command{
		Use: "quality HERD/URI", Short: "Show the results of a dataset's quality rules, newest first", Args: exactArgs(1, "one dataset (HERD/URI)"),
		Example: "  runink catalog quality analytics/file://out/orders.csv",
		RunE: withAPI(func(c *clusterCmd) error {
			req.Name = c.args[0]
			return emitReply(c, v1.NewCatalogServiceClient(c).Quality, req, func(w io.Writer, q *v1.CatalogQualityResponse) {
				row(w, "TIME", "CHECKED BY", "RUN", "RULE", "COLUMN", "RESULT", "MEASURED", "EXPECTED")
				for _, r := range q.GetRuns() {
					for _, a := range r.GetAssertions() {
						row(w, formatTime(r.GetBy().GetTime()), r.GetBy().GetName(), r.GetBy().GetRun(), a.GetRule(), a.GetColumn(), dataset.Result(a), a.GetActual(), a.GetExpected())
					}
				}
			})
		}),
	}
	c.Flags().Int32Var(&req.Limit, "limit", 0, "maximum number of runs to show, up to 100 (default 20)")
	return withOutputFlag(c)
}

func newCatalogDeleteCmd() *cobra.Command {
	return &cobra.Command{
		Use: "delete HERD/URI", Short: "Remove a dataset from the catalog", Args: exactArgs(1, "one dataset (HERD/URI)"),
		Long: `Remove a dataset's descriptions, versions, writers and readers from the catalog. No data or runs are
deleted. The next run that uses the dataset adds it to the catalog again.`,
		Example: "  runink catalog delete analytics/file://out/unused.csv",
		RunE: withAPI(func(c *clusterCmd) error {
			return invoke(c, v1.NewCatalogServiceClient(c).Delete, &v1.DeleteCatalogRequest{Name: c.args[0]})
		}),
	}
}
