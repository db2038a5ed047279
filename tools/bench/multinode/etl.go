package multinode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/tools/bench/engine"
	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/duckdb"
)

// etlJob is a job whose output is about as large as its input.
type etlJob struct {
	name string
	// steps is the pipeline without its sink. ACCESS stands for the end of a block that reads S3.
	steps string
	// sink is the start of the sink's annotation. DIRECTORY stands for the directory of the run.
	sink string
	// query gives the same rows in DuckDB and in Spark, which writes them with the given clause.
	query, sparkLayout string
}

const lineitemSource = `@source("s3://bench/lineitem.parquet", name="lineitem", ACCESS`

var etlJobs = []etlJob{
	{
		name: "convert", steps: `@source("s3://bench/shipments/*/*.csv.gz", name="shipments", ACCESS`,
		sink:  `@sink("s3://bench/DIRECTORY/day={day}/rows.parquet", hive_partitioning=true`,
		query: "SELECT * FROM shipments", sparkLayout: "PARTITIONED BY (day)",
	},
	{
		name: "sort", steps: lineitemSource + "\n\n" + `@step("sort", by=[l_shipdate, l_partkey], on_error=fail)`,
		sink:  `@sink("s3://bench/DIRECTORY/rows.parquet"`,
		query: "SELECT * FROM lineitem ORDER BY l_shipdate, l_partkey",
	},
	{
		name: "join",
		steps: `@source("s3://bench/orders.parquet", name="orders", ACCESS` + "\n\n" + lineitemSource + "\n\n" +
			`@step("join", from="lineitem", with="orders", on="l_orderkey=o_orderkey", kind=left, on_error=fail)`,
		sink:  `@sink("s3://bench/DIRECTORY/part-{#}.parquet"`,
		query: "SELECT * FROM lineitem LEFT JOIN orders ON l_orderkey = o_orderkey",
	},
	{
		name: "deduplicate", steps: lineitemSource + "\n\n" + `@step("distinct", on_error=fail)`,
		sink:  `@sink("iceberg://s3://bench/DIRECTORY"`,
		query: "SELECT DISTINCT * FROM lineitem",
	},
}

// etlJobNames returns the names by which -queries selects the jobs and the further measurements.
func etlJobNames() (names []string) {
	for _, job := range etlJobs {
		names = append(names, job.name)
	}
	return append(names, "output-path", "succession")
}

// etlBench holds the state of the etl part.
type etlBench struct {
	*scaleBench
	reader *duckdb.Session
}

// measureETL measures how evenly the nodes share jobs with large outputs, and compares their CPU time with Spark's.
func (s *scaleBench) measureETL(ctx context.Context) (err error) {
	defer func(usual string) { s.TaskSize = usual }(s.TaskSize)
	s.TaskSize = s.ETLTaskSize
	e := &etlBench{scaleBench: s}
	if e.reader, err = duckdb.Start(ctx, s.Root, s.Dir, 1); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, e.reader.Close()) }()
	if err := e.prepareTables(); err != nil {
		return err
	}
	jobs := slices.DeleteFunc(slices.Clone(etlJobs), func(job etlJob) bool { return !slices.Contains(s.ETLJobs, job.name) })
	var onThree []float64
	for _, job := range jobs {
		cpu, err := e.measureJob(ctx, job)
		if err != nil {
			return fmt.Errorf("%s: %w", job.name, err)
		}
		onThree = append(onThree, cpu)
	}
	if slices.Contains(s.ETLJobs, "output-path") {
		err = e.measureOutputPath(ctx)
	}
	if err == nil && slices.Contains(s.ETLJobs, "succession") {
		err = e.measureSuccession(ctx)
	}
	if err != nil || len(jobs) == 0 {
		return err
	}
	return e.compareWithSpark(ctx, jobs, onThree)
}

func (e *etlBench) prepareTables() error {
	_, err := e.reader.Query(fmt.Sprintf("CREATE VIEW lineitem AS FROM %s; CREATE VIEW orders AS FROM %s; CREATE VIEW shipments AS %s",
		e.path("lineitem.parquet"), e.path("orders.parquet"), engine.ShipmentsQuery))
	return err
}

// path returns the file behind a key of the bucket, as a SQL string.
func (e *etlBench) path(key string) string { return duckdb.Quote(e.store.File("s3://bench/" + key)) }

// measureJob reports the results of one job, and returns the CPU time of its slices on three nodes.
func (e *etlBench) measureJob(ctx context.Context, job etlJob) (onThree float64, _ error) {
	var onOne float64
	for _, nodes := range []int{1, 3, 6} {
		byNode, err := e.runJob(ctx, job, nodes)
		if err != nil {
			return 0, err
		}
		total := 0.0
		for _, cpu := range byNode {
			total += cpu
		}
		if nodes == 1 {
			onOne = total
			continue
		}
		name := fmt.Sprintf("etl/%s/%d-nodes/", job.name, nodes)
		share := measure.Result{Name: name + "busiest", Value: 100 * slices.Max(byNode) / total, Unit: "%", Note: "the busiest node's share of the " + sliceCPUNote}
		cost := measure.Result{Name: name + "cpu", Value: total, Unit: "s", Note: sliceCPUNote}.WithPeer("one node", onOne, measure.LowerIsBetter)
		if err := e.report(share, cost); err != nil {
			return 0, err
		}
		if nodes == 3 {
			onThree = total
		}
	}
	return onThree, nil
}

// buildJob returns the directory of a job's output, and its bundle.
func (e *etlBench) buildJob(ctx context.Context, job etlJob, nodes int) (dir, bundle string, err error) {
	dir = fmt.Sprint(job.name, "-", nodes)
	dsl := fmt.Sprintf("@affinity(label=\"of-%d=true\")\nFeature: Job\n\n%s\n\n%s, name=\"result\", ACCESS\n", nodes, job.steps, job.sink)
	dsl = strings.NewReplacer("DIRECTORY", dir, "ACCESS", `endpoint="`+e.endpoint+`", on_error=fail) @secret("store", as="auth")`).Replace(dsl)
	bundle, err = e.build(ctx, dir, dsl)
	return dir, bundle, err
}

// runJob runs a job, checks its output, and returns the CPU time of each node's slices.
func (e *etlBench) runJob(ctx context.Context, job etlJob, nodes int) (byNode []float64, _ error) {
	dir, bundle, err := e.buildJob(ctx, job, nodes)
	if err != nil {
		return nil, err
	}
	r, err := e.runBundle(ctx, bundle, nil)
	if err != nil {
		return nil, err
	}
	for _, cpu := range r.byNode {
		byNode = append(byNode, cpu.slices)
	}
	if err := e.checkOutput(job, dir); err != nil {
		return nil, err
	}
	return byNode, os.RemoveAll(e.store.File("s3://bench/" + dir))
}

func (e *etlBench) checkOutput(job etlJob, dir string) error {
	const summary = "SELECT count(*) || ' rows with the sum ' || sum(hash(l_orderkey::BIGINT, l_linenumber::BIGINT, l_comment)) FROM "
	got, err := e.reader.Query(summary + e.path(dir+"/**/*.parquet"))
	if err != nil {
		return err
	}
	want, err := e.reader.Query(summary + "(" + job.query + ")")
	if err != nil {
		return err
	}
	if *got.Rows[0][0] != *want.Rows[0][0] {
		return fmt.Errorf("%s has %s, but DuckDB computes %s", dir, *got.Rows[0][0], *want.Rows[0][0])
	}
	return nil
}

// shipmentColumns is the schema of the CSV files. Giving it to Spark saves Spark a pass for inference.
const shipmentColumns = `l_orderkey BIGINT, l_partkey BIGINT, l_suppkey BIGINT, l_linenumber INT, l_quantity DECIMAL(15,2), l_extendedprice DECIMAL(15,2),
l_discount DECIMAL(15,2), l_tax DECIMAL(15,2), l_returnflag STRING, l_linestatus STRING, l_shipdate DATE, l_commitdate DATE, l_receiptdate DATE,
l_shipinstruct STRING, l_shipmode STRING, l_comment STRING, day DATE`

func (e *etlBench) compareWithSpark(ctx context.Context, jobs []etlJob, onThree []float64) (err error) {
	if !e.hasSpark() {
		return nil
	}
	spark, err := e.startSpark(ctx, "spark-etl")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, spark.close()) }()
	view := fmt.Sprintf("CREATE TEMPORARY VIEW shipments (%s) USING csv OPTIONS (path %s, header true, recursiveFileLookup true)", shipmentColumns, e.path("shipments"))
	if _, _, err := spark.execute(view); err != nil {
		return err
	}
	var sparkCPU []float64
	for i, job := range jobs {
		var cpu [2]float64 // The first execution warms up the JVMs.
		for round := range cpu {
			table := fmt.Sprint(job.name, "_", round)
			dir := filepath.Join(e.Dir, "spark-etl", table)
			_, cpu[round], err = spark.execute(fmt.Sprintf("CREATE TABLE %s USING parquet %s LOCATION %s AS %s", table, job.sparkLayout, duckdb.Quote(dir), job.query))
			if err := errors.Join(err, os.RemoveAll(dir)); err != nil {
				return fmt.Errorf("%s in Spark: %w", job.name, err)
			}
		}
		sparkCPU = append(sparkCPU, cpu[1])
		fmt.Fprintf(os.Stderr, "   %s: CPU of slices %.2f s; of Spark %.2f s, after %.2f s for its warm-up\n", job.name, onThree[i], cpu[1], cpu[0])
	}
	note := fmt.Sprintf("geometric mean of %d jobs on three nodes that use S3, and on three warm Spark executors that use local Parquet files; %s", len(jobs), sliceCPUNote)
	return e.report(measure.Result{Name: "etl/spark", Value: geometricMean(onThree), Unit: "s", Note: note}.WithPeer("spark", geometricMean(sparkCPU), measure.LowerIsBetter))
}
