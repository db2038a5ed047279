package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/tabledir"
	"github.com/runink/runink/sdk/connector"
)

type tablePutFlags struct {
	herd, view, dialect, uri, secret string
	keys                             []string
	isLocal                          bool
}

func newTablePutCmd() *cobra.Command {
	var f tablePutFlags
	c := &cobra.Command{
		Use: "put TABLE", Short: "Give a name to a query, or to data in another system", Args: exactArgs(1, "one TABLE"),
		Long: `Create or replace a view or an external table. Neither stores rows: a query that names it reads the view's
tables, or the other system.`,
		Example: `  runink table put shop.large --view large.sql --herd dev
  runink table put raw.events --uri iceberg://s3://lake/events --secret lake/keys --herd dev`,
		RunE: func(c *cobra.Command, args []string) error { return f.put(c, args[0]) },
	}
	fl := c.Flags()
	fl.StringVar(&f.herd, "herd", "", "herd that gets the table")
	fl.BoolVar(&f.isLocal, "local", false, "define the table among the local tables of the current directory")
	fl.StringVar(&f.view, "view", "", "file with the query of a view")
	fl.StringVar(&f.dialect, "dialect", "duckdb", "whose results the view has where the databases differ: duckdb or postgres")
	fl.StringVar(&f.uri, "uri", "", "URI of an external table, as in @source")
	fl.StringArrayVar(&f.keys, "key", nil, "@source key for the URI, such as table=orders (repeatable)")
	fl.StringVar(&f.secret, "secret", "", "path of the secret that holds the credentials for the URI")
	return c
}

func (f *tablePutFlags) put(c *cobra.Command, arg string) error {
	name, err := parseTableArg(c, arg)
	if err != nil {
		return err
	}
	d, err := f.definition(c)
	if err != nil {
		return err
	}
	ctx := c.Context()
	if !f.isLocal {
		ctx = withClusterTables(ctx, c, f.herd)
	}
	schema, r, err := compile.Define(ctx, ".", name, f.view, d)
	if _, err := clibase.ReportDiagnostics(r, err, c.ErrOrStderr(), ""); err != nil {
		return err
	}
	if d.Kind() == table.KindExternal {
		if err := completeExternalTable(c, d, r.Plans[0]); err != nil {
			return err
		}
	}
	if f.isLocal {
		err = tabledir.In(".").Define(name, d, schema)
	} else {
		err = putDefinition(c, f.herd, name, d, schema)
	}
	if err == nil {
		printf(c, "%s %s has %s\n", d.Kind(), name, plural(len(schema.Fields), "column"))
	}
	return err
}

// completeExternalTable adds what the catalog needs. p reads only that table.
func completeExternalTable(c *cobra.Command, d *table.Definition, p *plan.Plan) error {
	recordOrigins(c.Context(), c.ErrOrStderr(), p, nil)
	source := dataset.Ports(p, nil)[0]
	usage, err := connector.UsageOf(source.Block.Connector.Options)
	d.Dataset, d.Inspection.Origins = source.URI, usage.Origins
	return err
}

func (f *tablePutFlags) definition(c *cobra.Command) (_ *table.Definition, err error) {
	switch {
	case (f.herd != "") == f.isLocal:
		return nil, badUsage(c, "specify either --herd or --local")
	case (f.view == "") == (f.uri == ""):
		return nil, badUsage(c, "specify either --view or --uri")
	case f.view != "" && (len(f.keys) > 0 || f.secret != ""):
		return nil, badUsage(c, "--key and --secret require --uri")
	case f.uri != "" && c.Flags().Changed("dialect"):
		return nil, badUsage(c, "--dialect requires --view")
	}
	d := &table.Definition{URI: f.uri, Postgres: f.dialect == lang.DialectPostgres}
	if d.Options, err = clibase.ParsePairs("--key", f.keys); err != nil {
		return nil, err
	}
	if f.secret != "" {
		d.Options["secret"] = f.secret
	}
	if f.view != "" {
		text, err := os.ReadFile(f.view)
		if err != nil {
			return nil, badInput(c, "%w", err).WithField("--view").WithHint("specify a file that contains one query")
		}
		d.Query = lang.DecodeText(text)
	}
	return d, errs.Join(clibase.OneOf("--dialect", f.dialect, lang.Dialects()...), errs.Wrap(c.CommandPath(), d.Check()))
}

func putDefinition(c *cobra.Command, herd, name string, d *table.Definition, schema table.Schema) (err error) {
	req := &v1.PutTableRequest{Herd: herd, Name: name, Definition: &v1.TableDefinition{
		Query: d.Query, Postgres: d.Postgres, Reads: d.Reads, Uri: d.URI, Options: d.Options, Dataset: d.Dataset,
	}}
	if req.Schema, err = json.Marshal(schema); err != nil {
		return err
	}
	if d.Inspection != nil {
		if req.Definition.Inspection, err = json.Marshal(d.Inspection); err != nil {
			return err
		}
	}
	api, err := dialAPI(c)
	if err != nil {
		return err
	}
	defer api.Close()
	return changeTable(c, api, herd, name, &table.Info{Schema: schema, Definition: d}, func() error {
		return invoke(c, v1.NewTableServiceClient(api).Put, req)
	})
}

// definitionOf returns nil for a table with files.
func definitionOf(t *v1.ManagedTable) *table.Definition {
	d := t.GetDefinition()
	if d == nil {
		return nil
	}
	return &table.Definition{Query: d.Query, Postgres: d.Postgres, Reads: d.Reads, URI: d.Uri, Options: d.Options, Dataset: d.Dataset}
}

func printDefinition(w io.Writer, herd string, d *v1.TableDefinition) {
	if d == nil {
		return
	}
	text := strings.TrimSpace(d.Query) + d.Uri
	for key, value := range mapsx.Sorted(d.Options) {
		text += fmt.Sprintf(", %s=%q", key, value)
	}
	if d.Dataset != "" {
		text += "\nin the catalog: " + herd + "/" + d.Dataset
	}
	fmt.Fprintf(w, "\n%s\n", clibase.AppendEscaped(nil, []byte(strings.ReplaceAll(text, "\t", "    ")), "\n"))
}
