package multinode

import (
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/runink/runink/tools/bench/measure"
)

// q11Fraction is the default of the parameter of q11.dsl, with which the scale group runs that pipeline.
const q11Fraction = "0.0001"

// measureSpark compares the CPU time of three nodes with that of three Spark executors.
func (s *scaleBench) measureSpark(ctx context.Context) (err error) {
	if !s.hasSpark() {
		return nil
	}
	// Spark starts after these runs, because their total would include its processes.
	var sliceCPU, totalCPU, sparkCPU []float64
	for _, query := range s.Queries {
		r, err := s.run(ctx, query, 3, nil)
		if err != nil {
			return err
		}
		sliceCPU, totalCPU = append(sliceCPU, r.cpu.ByRole["slices"]), append(totalCPU, r.cpu.Total)
	}
	spark, err := s.startSpark(ctx, "spark")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, spark.close()) }()
	for i, query := range s.Queries {
		sql, err := os.ReadFile(filepath.Join(s.Root, "tools", "bench", "queries", "tpch", query+".sql"))
		if err != nil {
			return err
		}
		var cpu [2]float64 // The first execution warms up the JVMs.
		for round := range cpu {
			if cpu[round], err = spark.run(strings.ReplaceAll(string(sql), "${fraction}", q11Fraction), s.rows[query]); err != nil {
				return fmt.Errorf("%s in Spark: %w", query, err)
			}
		}
		sparkCPU = append(sparkCPU, cpu[1])
		fmt.Fprintf(os.Stderr, "   %s: CPU of slices %.2f s, of everything %.2f s; of Spark %.2f s, after %.2f s for its warm-up\n", query, sliceCPU[i], totalCPU[i], cpu[1], cpu[0])
	}
	note := fmt.Sprintf("geometric mean of %d TPC-H queries on three nodes that read from S3, and on three warm Spark executors that read local files", len(s.Queries))
	versusSpark := func(name, what string, cpu []float64) measure.Result {
		return measure.Result{Name: name, Value: geometricMean(cpu), Unit: "s", Note: note + "; " + what}.WithPeer("spark", geometricMean(sparkCPU), measure.LowerIsBetter)
	}
	return s.report(versusSpark("spark/slices", sliceCPUNote, sliceCPU), versusSpark("spark/cluster", clusterCPUNote, totalCPU))
}

// sparkSession is a running spark_queries.py. The driver and the executors are its descendants.
type sparkSession struct {
	cmd     *exec.Cmd
	queries io.WriteCloser
	results *json.Decoder
	log     measure.OutputBuffer
}

func (s *scaleBench) sparkPython() string {
	return filepath.Join(s.Root, "build", "bench", "spark", "bin", "python")
}

// hasSpark reports whether Spark is installed, and tells the user if it is not.
func (s *scaleBench) hasSpark() bool {
	if _, err := os.Stat(s.sparkPython()); errors.Is(err, os.ErrNotExist) {
		fmt.Fprintln(os.Stderr, "   skipping Spark: install micromamba and run make bench-spark to include it")
		return false
	}
	return true
}

// startSpark starts Spark with the TPC-H tables, in a new directory with the given name.
func (s *scaleBench) startSpark(ctx context.Context, name string) (*sparkSession, error) {
	script := filepath.Join(s.Root, "tools", "bench", "peers", "spark_queries.py")
	return newSparkSession(exec.CommandContext(ctx, s.sparkPython(), script, s.Tables[0]), filepath.Join(s.Dir, name))
}

func newSparkSession(cmd *exec.Cmd, dir string) (*sparkSession, error) {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	s := &sparkSession{cmd: cmd}
	s.cmd.Dir, s.cmd.Stderr, s.cmd.WaitDelay = dir, &s.log, time.Minute
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // The JVMs exit when they lose their parent.
	queries, inErr := s.cmd.StdinPipe()
	results, outErr := s.cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return nil, err
	}
	s.queries, s.results = queries, json.NewDecoder(results)
	return s, s.cmd.Start()
}

// run runs a query, compares its result with the CSV text want, and returns its CPU time.
func (s *sparkSession) run(sql, want string) (seconds float64, err error) {
	rows, seconds, err := s.execute(sql)
	if err != nil {
		return 0, err
	}
	return seconds, compareRows(rows, want)
}

// execute runs a statement, and returns its result and the CPU time of all of Spark's processes.
func (s *sparkSession) execute(sql string) (rows [][]string, seconds float64, err error) {
	before, err := measure.TreeCPU("/proc", s.cmd.Process.Pid)
	if err != nil {
		return nil, 0, err
	}
	if err := json.NewEncoder(s.queries).Encode(sql); err != nil {
		return nil, 0, err
	}
	if err := s.results.Decode(&rows); err != nil {
		return nil, 0, fmt.Errorf("read the result: %w", err)
	}
	after, err := measure.TreeCPU("/proc", s.cmd.Process.Pid)
	return rows, after.Minus(before).Total, err
}

func (s *sparkSession) close() error {
	if err := errors.Join(s.queries.Close(), s.cmd.Wait()); err != nil {
		return fmt.Errorf("spark_queries.py: %w\n%s", err, s.log.String())
	}
	return nil
}

// compareRows returns an error unless got has the header and the rows of a CSV text, in the same order.
func compareRows(got [][]string, text string) error {
	want, err := csv.NewReader(strings.NewReader(text)).ReadAll()
	if err != nil {
		return err
	}
	if len(got) != len(want) {
		return fmt.Errorf("got %d rows, but Runink has %d", len(got)-1, len(want)-1)
	}
	for i := range want {
		if !slices.EqualFunc(got[i], want[i], sameValue) {
			return fmt.Errorf("row %d is %q, but Runink has %q", i, got[i], want[i])
		}
	}
	return nil
}

// sameValue allows for Spark rounding means and quotients of decimals to six places, where Runink has floats.
func sameValue(a, b string) bool {
	x, errX := strconv.ParseFloat(a, 64)
	y, errY := strconv.ParseFloat(b, 64)
	return a == b || errX == nil && errY == nil && math.Abs(x-y) <= 1e-6+1e-14*math.Abs(y)
}
