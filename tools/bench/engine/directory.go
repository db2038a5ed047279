package engine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/runink/runink/tools/bench/measure"
)

// measureDirectory measures the user's own tables and queries. Each directory with SQL files is a suite.
func measureDirectory(ctx context.Context, b *measure.Bench) error {
	root, err := filepath.Abs(b.Workload)
	if err != nil {
		return err
	}
	suites, err := suitesIn(root)
	if err != nil {
		return fmt.Errorf("-workload: %w", err)
	}
	if len(suites) == 0 {
		return fmt.Errorf("-workload: %s has no .sql files", root)
	}
	if tables, err := filepath.Glob(filepath.Join(root, "*.parquet")); err != nil || len(tables) == 0 {
		return fmt.Errorf("-workload: %s has no .parquet files", root)
	}
	chosen, err := selectQueries(b, suites)
	if err != nil {
		return err
	}
	return runChosen(ctx, b, suites, chosen, func(context.Context, *measure.Bench) (workload, error) {
		data, err := linkTables(ctx, b, root)
		return workload{data: data, size: "from " + filepath.Base(root)}, err
	})
}

// linkTables returns a directory with the entries of root and the table of the baseline run, so that root stays unchanged.
func linkTables(ctx context.Context, b *measure.Bench, root string) (string, error) {
	temporary := *b
	temporary.Data = b.Dir
	dir, err := dataset(ctx, &temporary, "tables", func() (string, error) { return "", nil })
	if err != nil {
		return "", err
	}
	entries, err := os.ReadDir(root)
	for _, e := range entries {
		err = errors.Join(err, os.Symlink(filepath.Join(root, e.Name()), filepath.Join(dir, e.Name())))
	}
	return dir, err
}

func suitesIn(root string) (suites []suite, _ error) {
	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if s := sqlSuite(filepath.Dir(path)); filepath.Ext(path) == ".sql" && !slices.Contains(suites, s) {
			suites = append(suites, s)
		}
		return err
	})
	return suites, err
}
