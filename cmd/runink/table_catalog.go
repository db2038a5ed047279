package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
)

// withClusterTables returns a context in which the compiler finds tables in the cluster. herd is the value of --herd.
func withClusterTables(ctx context.Context, c *cobra.Command, herd string) context.Context {
	return compile.WithTableCatalog(ctx, func(compile.TableCatalog) compile.TableCatalog { return clusterTables{c: c, herd: herd} })
}

// withAnyTables is for a command that also works without a cluster. It asks a configured cluster only for a table that does not
// exist locally.
func withAnyTables(ctx context.Context, c *cobra.Command) context.Context {
	return compile.WithTableCatalog(ctx, func(local compile.TableCatalog) compile.TableCatalog {
		return localThenClusterTables{local, clusterTables{c: c}}
	})
}

// clusterTables implements compile.TableCatalog.
type clusterTables struct {
	c    *cobra.Command
	herd string
	api  *apiclient.Client // if nil, each call connects, so that a command without tables needs no cluster
}

func (t clusterTables) call(ctx context.Context, fn func(context.Context, v1.TableServiceClient) error) error {
	ctx, cancel := context.WithTimeout(ctx, 4*catalogTimeout)
	defer cancel()
	if t.api != nil {
		return fn(ctx, v1.NewTableServiceClient(t.api))
	}
	api, err := dialAPI(clibase.WithContext(ctx, t.c))
	if err != nil {
		return err
	}
	defer api.Close()
	return fn(ctx, v1.NewTableServiceClient(api))
}

func (t clusterTables) Names(ctx context.Context, herd string) (names []string, err error) {
	if herd = cmp.Or(herd, t.herd); herd == "" {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout) // The names serve only warnings, and EXPLAIN needs no cluster for files.
	defer cancel()
	err = t.call(ctx, func(ctx context.Context, cl v1.TableServiceClient) error {
		resp, err := cl.List(ctx, &v1.ListTablesRequest{Herd: herd})
		for _, found := range resp.GetTables() {
			names = append(names, found.Name)
		}
		return err
	})
	return names, err
}

func (t clusterTables) Find(ctx context.Context, herd, name string, version int) (info table.Info, err error) {
	if herd, name = plan.SplitHerd(name, cmp.Or(herd, t.herd)); herd == "" {
		return info, errs.E(errs.NotFound, "", "the herd of table %s is unknown", name).WithHint("add --herd NAME")
	}
	err = t.call(ctx, func(ctx context.Context, cl v1.TableServiceClient) error {
		found, err := cl.Get(ctx, &v1.GetTableRequest{Herd: herd, Name: name, Version: int32(version)})
		if errors.Is(err, errs.NotFound) {
			return table.NotFound(name, "herd "+herd)
		} else if err != nil {
			return err
		}
		info.Rows, info.Definition, info.PartitionColumn = found.Rows, definitionOf(found), found.PartitionColumn
		if text := found.GetDefinition().GetInspection(); len(text) > 0 {
			if err := json.Unmarshal(text, &info.Definition.Inspection); err != nil {
				return err
			}
		}
		return json.Unmarshal(found.Schema, &info.Schema)
	})
	return info, err
}

type localThenClusterTables struct {
	compile.TableCatalog
	cluster clusterTables
}

func (t localThenClusterTables) Find(ctx context.Context, herd, name string, version int) (table.Info, error) {
	info, err := t.TableCatalog.Find(ctx, herd, name, version)
	if !errors.Is(err, errs.NotFound) || herd == "" {
		return info, err
	}
	if online, configErr := usesCluster(t.cluster.c); !online {
		return info, cmp.Or(configErr, err)
	}
	return t.cluster.Find(ctx, herd, name, version)
}
