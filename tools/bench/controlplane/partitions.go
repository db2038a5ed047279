package controlplane

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/tools/bench/devcluster"
	"github.com/runink/runink/tools/bench/measure"
)

// hourlyPipeline has a trigger, a query and a table.
const hourlyPipeline = `@herd(` + measure.Herd + `) @partitioned(by=hour, since="2010-01-01") %s
Scenario: Hourly
  @step("sql", on_error=fail)
    """
    %s
    """

  @sink("table://%s", mode=overwrite, time=hour, on_error=fail)
`

// firstHour returns the start of the first partition.
func firstHour() time.Time { return time.Date(2010, time.January, 1, 0, 0, 0, 0, time.UTC) }

func hourName(n int) string {
	return firstHour().Add(time.Duration(n) * time.Hour).Format("2006-01-02T15")
}

// Partitions measures the control node's CPU time for loading one more partition of a table, and for the run of a
// pipeline that depends on it.
func Partitions(ctx context.Context, b *measure.Bench) error {
	var cpu [2]float64
	sizes := measure.Pick(b, [2]int{100_000, 1000}, [2]int{200, 2})
	for i, size := range sizes {
		own := *b
		own.Dir = filepath.Join(b.Dir, strconv.Itoa(size))
		err := os.Mkdir(own.Dir, 0o755)
		if err == nil {
			cpu[i], err = measurePartitions(ctx, &own, size)
		}
		if err != nil {
			return err
		}
	}
	result := measure.Result{Name: "partitions/commit/cpu", Value: cpu[0] * 1e3, Unit: "ms", Note: fmt.Sprint("two tables with ", sizes[0], " partitions each")}
	b.Add(result.WithPeer("a hundredth of the partitions", cpu[1]*1e3, measure.LowerIsBetter))
	return nil
}

func measurePartitions(ctx context.Context, b *measure.Bench, stored int) (seconds float64, err error) {
	c, err := devcluster.Open(ctx, b)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	if err := addHourlyPipelines(ctx, b, c); err != nil {
		return 0, err
	}
	if err := copyFirstPartition(ctx, b, c, stored); err != nil {
		return 0, err
	}
	if err := loadHours(ctx, c, stored, 1); err != nil { // The first commit after a restore also examines what the backup had.
		return 0, err
	}
	loads := measure.Pick(b, 40, 2)
	before, beforeErr := measure.TreeCPU("/proc", c.Cmd.Process.Pid)
	loadErr := loadHours(ctx, c, stored+1, loads)
	after, err := measure.TreeCPU("/proc", c.Cmd.Process.Pid)
	return after.Minus(before).ByRole["server"] / float64(loads), errors.Join(beforeErr, loadErr, err)
}

func addHourlyPipelines(ctx context.Context, b *measure.Bench, c *devcluster.Cluster) error {
	add := func(name, trigger, query string) error {
		file := filepath.Join(b.Dir, name+".dsl")
		if err := os.WriteFile(file, fmt.Appendf(nil, hourlyPipeline, trigger, query, name), 0o644); err != nil {
			return err
		}
		_, err := c.CLI.Run(ctx, "schedule", "add", file)
		return err
	}
	if _, err := c.CLI.Run(ctx, "herd", "put", measure.Herd); err != nil {
		return err
	}
	if err := add("loaded", "", "SELECT ${start} AS hour"); err != nil {
		return err
	}
	if _, err := c.CLI.Run(ctx, "backfill", "loaded", "--partition", hourName(0), "--wait"); err != nil {
		return err
	}
	if err := add("derived", "@schedule(on=[loaded])", "SELECT hour FROM loaded WHERE hour >= ${start} AND hour < ${end}"); err != nil {
		return err
	}
	return awaitDerived(ctx, c, 0)
}

func loadHours(ctx context.Context, c *devcluster.Cluster, first, count int) error {
	last := first + count - 1
	if _, err := c.CLI.Run(ctx, "backfill", "loaded", "--from", hourName(first), "--to", hourName(last), "--wait"); err != nil {
		return err
	}
	return awaitDerived(ctx, c, last)
}

// awaitDerived waits until the second pipeline has written a partition.
func awaitDerived(ctx context.Context, c *devcluster.Cluster, hour int) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	for {
		history, _ := c.CLI.Run(ctx, "table", "history", "derived") // The table does not exist at first.
		if strings.Contains(history, hourName(hour)) {
			return nil
		}
		if err := retry.Sleep(ctx, 200*time.Millisecond); err != nil {
			return fmt.Errorf("wait for partition %s: %w", hourName(hour), err)
		}
	}
}

// copyFirstPartition restores a backup in which the tables and the schedules have the records of more partitions. Running
// them would take hours.
func copyFirstPartition(ctx context.Context, b *measure.Bench, c *devcluster.Cluster, total int) error {
	original, extended := filepath.Join(b.Dir, "one.barn"), filepath.Join(b.Dir, "many.barn")
	if _, err := c.CLI.Run(ctx, "backfill", "derived", "--partition", hourName(0), "--wait"); err != nil { // Its record is then final.
		return err
	}
	if _, err := c.CLI.Run(ctx, "cluster", "snapshot", original); err != nil {
		return err
	}
	err := extendBackup(ctx, c, original, extended, func(s *barn.Barn, all []keyValue) error {
		var copies []keyValue
		for _, p := range all {
			for n := 1; n < total && strings.HasSuffix(p.Key, "/"+hourName(0)); n++ {
				later := strings.NewReplacer(hourName(0), hourName(n), hourName(1), hourName(n+1))
				copies = append(copies, keyValue{later.Replace(p.Key), []byte(later.Replace(string(p.Value)))})
			}
		}
		if len(copies) != 4*(total-1) {
			return fmt.Errorf("made %d records for %d partitions of two tables and two schedules", len(copies), total-1)
		}
		for batch := range slices.Chunk(copies, 1000) {
			if err := putAll(ctx, s, batch); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		_, err = c.CLI.Run(ctx, "cluster", "restore", extended, "--yes")
	}
	return err
}
