package engine

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/runink/runink/tools/bench/devcluster"
	"github.com/runink/runink/tools/bench/measure"
)

// Tables measures the TPC-H queries on a cluster, from managed tables and from Parquet files with the same rows.
func Tables(ctx context.Context, b *measure.Bench) (err error) {
	s := suite{name: "tables", files: "queries/tpch/*.sql"}
	chosen, err := selectQueries(b, []suite{s})
	if err != nil {
		return err
	}
	w, err := tpchWorkload(ctx, b)
	if err != nil {
		return err
	}
	c, err := devcluster.Open(ctx, b)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	if _, err := c.CLI.Run(ctx, "herd", "put", measure.Herd); err != nil {
		return err
	}
	onCluster := clusterQuery(ctx, c)
	files := filepath.Join(b.Dir, "files")
	for name := range tpchTables {
		_, fileErr := runSQL(ctx, b, "--dir", w.data, "--out", filepath.Join(files, name+".parquet"), "FROM "+name)
		_, tableErr := onCluster("--dir", w.data, "--out", "table://"+name, "FROM "+name)
		if err := errors.Join(fileErr, tableErr); err != nil {
			return err
		}
	}
	return compareSources(b, s, chosen[s], w, "including the control node and the agent", [2]querySource{
		{"tables", onCluster, []string{"--dir", b.Dir}}, {"Parquet files", onCluster, []string{"--dir", files}},
	})
}

// clusterQuery returns a runner whose CPU time is the cluster's. The command's own would include hashing the files.
func clusterQuery(ctx context.Context, c *devcluster.Cluster) queryRunner {
	return func(args ...string) (queryResult, error) {
		before, beforeErr := measure.TreeCPU("/proc", c.Cmd.Process.Pid)
		rows, runErr := c.CLI.Run(ctx, append([]string{"sql", "--herd", measure.Herd}, args...)...)
		after, err := measure.TreeCPU("/proc", c.Cmd.Process.Pid)
		return queryResult{rows, after.Minus(before).Total}, errors.Join(beforeErr, runErr, err)
	}
}
