package main

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/units"
)

func newTableCmd() *cobra.Command {
	return clientGroup(&cobra.Command{
		Use: "table", Short: "List, restore and drop tables, and define views",
		Long: `A pipeline writes a table with @sink("table://NAME"). Other pipelines read it with @source("table://NAME"),
and SQL reads it by name. Each write creates a version.`,
		Example: "  runink table list",
	}, newTableListCmd(), newTableGetCmd(), newTableHistoryCmd(), newTableRestoreCmd(), newTablePutCmd(), newTableDropCmd())
}

func newTableListCmd() *cobra.Command {
	req := &v1.ListTablesRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List tables with their sizes", Args: cobra.NoArgs,
		Example: "  runink table list",
		RunE: replyPrinter(v1.NewTableServiceClient, v1.TableServiceClient.List, req,
			func(w io.Writer, resp *v1.ListTablesResponse) { printTables(w, resp.Tables...) }),
	}
	addHerdFilter(c, &req.Herd)
	return withOutputFlag(c)
}

func printTables(w io.Writer, tables ...*v1.ManagedTable) {
	row(w, "TABLE", "HERD", "VERSION", "ROWS", "SIZE", "FILES", "UPDATED")
	for _, t := range tables {
		if d := definitionOf(t); d != nil {
			row(w, t.Name, t.Herd, t.Version, "", d.Kind(), "", formatTime(t.Updated))
		} else {
			row(w, t.Name, t.Herd, t.Version, t.Rows, units.HumanSize(t.Bytes), t.Files, formatTime(t.Updated))
		}
	}
}

func newTableGetCmd() *cobra.Command {
	var version int32
	c := newTableActionCmd("get", "Show the columns of a table", func(c *clusterCmd, herd, name string) error {
		t, err := v1.NewTableServiceClient(c).Get(c.Context(), &v1.GetTableRequest{Herd: herd, Name: name, Version: version})
		if err != nil {
			return err
		}
		if t.Schema = nil; t.Definition != nil { // Both are only for the compiler.
			t.Definition.Inspection = nil
		}
		return emit(c, t, func(w io.Writer) {
			printTables(w, t)
			if t.PartitionBy != "" {
				fmt.Fprintf(w, "\npartitioned by %s in %s, on column %s\n", t.PartitionBy, cmp.Or(t.PartitionZone, "UTC"), t.PartitionColumn)
			}
			nextTable(w, "COLUMN", "TYPE", "PII")
			for _, column := range t.Columns {
				row(w, column.Name, column.Type, column.Pii)
			}
			printDefinition(w, t.Herd, t.Definition)
		})
	})
	c.Flags().Int32Var(&version, "version", 0, "version to show (default: the latest)")
	return withOutputFlag(c)
}

func newTableHistoryCmd() *cobra.Command {
	c := newTableActionCmd("history", "List the versions of a table", func(c *clusterCmd, herd, name string) error {
		return emitReply(c, v1.NewTableServiceClient(c).History, &v1.TableHistoryRequest{Herd: herd, Name: name}, func(w io.Writer, resp *v1.TableHistoryResponse) {
			row(w, "VERSION", "TIME", "OPERATION", "ROWS", "SIZE", "PIPELINE", "RUN", "BY")
			for _, v := range resp.Versions {
				operation := strings.TrimSpace(v.Operation + " " + v.Partition)
				if v.Restored != 0 {
					operation += " " + strconv.Itoa(int(v.Restored))
				}
				row(w, v.Version, formatTime(v.Time), operation, v.Rows, units.HumanSize(v.Bytes), v.Pipeline, v.Run, v.By)
			}
		})
	})
	return withOutputFlag(c)
}

func newTableRestoreCmd() *cobra.Command {
	var version int32
	c := newTableActionCmd("restore", "Give a table the rows of an earlier version", func(c *clusterCmd, herd, name string) error {
		t, err := v1.NewTableServiceClient(c).Restore(c.Context(), &v1.RestoreTableRequest{Herd: herd, Name: name, Version: version})
		if err != nil {
			return err
		}
		t.Schema = nil
		return emitf(c, t, "version %d of table %s has the %s of version %d\n", t.Version, t.Name, plural(int(t.Rows), "row"), version)
	})
	c.Example += " --version 1"
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if version < 1 {
			return badUsage(c, "--version is required; `runink table history` lists the versions")
		}
		return nil
	}
	c.Flags().Int32Var(&version, "version", 0, "version whose rows the table gets")
	return withOutputFlag(c)
}

func newTableDropCmd() *cobra.Command {
	return newTableActionCmd("drop", "Remove a table with all its versions", func(c *clusterCmd, herd, name string) error {
		return changeTable(c.Command, c.Client, herd, name, nil, func() error {
			return invoke(c, v1.NewTableServiceClient(c).Drop, &v1.DropTableRequest{Herd: herd, Name: name})
		})
	})
}

// newTableActionCmd returns a command that applies action to one table.
func newTableActionCmd(verb, short string, action func(c *clusterCmd, herd, name string) error) *cobra.Command {
	var herd string
	c := &cobra.Command{
		Use: verb + " TABLE", Short: short, Args: exactArgs(1, "one TABLE"),
		Example: "  runink table " + verb + " orders",
		RunE: withAPI(func(c *clusterCmd) error {
			name, err := parseTableArg(c, c.args[0])
			if err != nil {
				return err
			}
			if herd == "" {
				if herd, err = herdOfTable(c, v1.NewTableServiceClient(c), name); err != nil {
					return err
				}
			}
			return action(c, herd, name)
		}),
	}
	c.Flags().StringVar(&herd, "herd", "", "herd of the table, if several herds have one with this name")
	return c
}

func parseTableArg(c command, arg string) (string, error) {
	name, err := plan.ParseTableName(strings.TrimPrefix(arg, plan.TableScheme))
	if err != nil {
		return "", badInput(c, "%w", err).WithField("TABLE").WithHint(plan.TableNameHint)
	}
	return name, nil
}

// herdOfTable returns the only herd that has a table with this name.
func herdOfTable(c command, cl v1.TableServiceClient, name string) (string, error) {
	resp, err := cl.List(c.Context(), &v1.ListTablesRequest{})
	if err != nil {
		return "", err
	}
	var herds []string
	for _, t := range resp.Tables {
		if t.Name == name {
			herds = append(herds, t.Herd)
		}
	}
	switch len(herds) {
	case 0:
		return "", errs.E(errs.NotFound, c.CommandPath(), "table %s not found", name).WithField("TABLE").WithHint("run `runink table list` to list tables")
	case 1:
		return herds[0], nil
	}
	return "", badInput(c, "herds %s each have a table %s", strings.Join(herds, ", "), name).WithField("--herd").WithHint("add --herd %s", herds[0])
}
