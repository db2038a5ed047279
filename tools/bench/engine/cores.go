package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/tools/bench/cores/replay"
	"github.com/runink/runink/tools/bench/measure"
)

const (
	predictedCores = 64
	// differentFiles is the number of generated files of each size. A larger table repeats them.
	differentFiles = 12
	// minCoverage is the share of the CPU time that the traced tasks must cover.
	minCoverage = 0.9
)

// coresQuery is one kind of work. The first line of its file describes the table and the output.
type coresQuery struct {
	file        string
	files, rows int
	output      string // the file name extension
}

// Cores predicts the speed-up of `runink sql` on 64 cores. On a machine with more than two, it also measures the speed-up.
func Cores(ctx context.Context, b *measure.Bench) (err error) {
	defer func() { err = errors.Join(err, os.RemoveAll(linksDir(b))) }()
	files, err := filepath.Glob(filepath.Join(b.Root, "tools", "bench", "workloads", "cores", "*.sql"))
	if err != nil {
		return err
	}
	if _, err := measure.RunCommand(ctx, b.Root, nil, "go", "build", "-o", b.Dir, "./tools/bench/cores/predict"); err != nil {
		return err
	}
	files = slices.DeleteFunc(files, func(file string) bool { return !b.Selected(queryName(file)) })
	if len(files) == 0 {
		return fmt.Errorf("-queries %q selects nothing", b.Queries)
	}
	var speedUps []float64
	for _, file := range files {
		q, err := readCoresQuery(b, file)
		if err != nil {
			return err
		}
		speedUp, err := measureCores(ctx, b, q)
		if err != nil {
			return fmt.Errorf("%s: %w", queryName(file), err)
		}
		speedUps = append(speedUps, speedUp)
	}
	mean := 1.0
	for _, x := range speedUps {
		mean *= math.Pow(x, 1/float64(len(speedUps)))
	}
	b.Add(measure.Result{Name: "cores/predicted", Value: mean, Unit: "x", Note: "geometric mean"})
	return nil
}

func readCoresQuery(b *measure.Bench, file string) (coresQuery, error) {
	q := coresQuery{file: file}
	text, err := os.ReadFile(file)
	if err != nil {
		return q, err
	}
	if _, err := fmt.Sscanf(string(text), "-- %d files of %d rows, to %s", &q.files, &q.rows, &q.output); err != nil {
		return q, fmt.Errorf("%s:1: %w", file, err)
	}
	q.files *= int(b.Scale)
	if b.Quick {
		q.files, q.rows = min(q.files, 4), min(q.rows, 50_000)
	}
	return q, nil
}

// measureCores adds the results of one query at two sizes, and returns the predicted speed-up of the larger.
func measureCores(ctx context.Context, b *measure.Bench, q coresQuery) (float64, error) {
	name := "cores/" + queryName(q.file)
	quarter := q
	quarter.files = max(q.files/4, 1)
	small, err := newCoresRun(ctx, b, quarter)
	if err != nil {
		return 0, err
	}
	if _, err := small.addPrediction(ctx, name+"/quarter"); err != nil {
		return 0, err
	}
	if err := small.addCheck(ctx, name+"/replay"); err != nil {
		return 0, err
	}
	large, err := newCoresRun(ctx, b, q)
	if err != nil {
		return 0, err
	}
	if cores := runtime.NumCPU(); cores > queryThreads {
		all, err := large.sql(ctx, cores)
		if err != nil {
			return 0, err
		}
		b.Add(measure.Result{Name: name + "/measured", Value: large.speedUp(all.Wall), Unit: "x", Note: fmt.Sprintf("on %d cores", cores)})
	}
	return large.addPrediction(ctx, name+"/predicted")
}

// coresRun is a query with its tables.
type coresRun struct {
	coresQuery
	b        *measure.Bench
	tables   string
	ordinary measure.RunStats // with two workers
}

func newCoresRun(ctx context.Context, b *measure.Bench, q coresQuery) (_ *coresRun, err error) {
	r := &coresRun{coresQuery: q, b: b}
	if r.tables, err = linkSales(ctx, b, q); err != nil {
		return nil, err
	}
	// The first run also pays for cold caches, and for memory that a virtual machine has not used yet.
	for round := range 2 {
		s, err := r.sql(ctx, queryThreads)
		if err != nil {
			return nil, err
		}
		if round == 0 || s.CPU < r.ordinary.CPU {
			r.ordinary = s
		}
	}
	return r, nil
}

// speedUp compares with the ordinary run, so that extra work for more workers cannot improve the result.
func (r *coresRun) speedUp(d time.Duration) float64 { return r.ordinary.CPU.Seconds() / d.Seconds() }

func (r *coresRun) sql(ctx context.Context, threads int) (measure.RunStats, error) {
	return r.run(ctx, threads, filepath.Join(r.b.Root, "bin", "runink"), "sql")
}

func (r *coresRun) run(ctx context.Context, threads int, program ...string) (measure.RunStats, error) {
	out := filepath.Join(r.b.Dir, "result."+r.output)
	if err := os.RemoveAll(out); err != nil {
		return measure.RunStats{}, err
	}
	env := []string{"GOMAXPROCS=" + strconv.Itoa(threads), "TMPDIR=" + r.b.Dir}
	return measure.RunCommand(ctx, r.b.Dir, env, append(program, "--dir", r.tables, "--file", r.file, "--out", out)...)
}

func (r *coresRun) predict(ctx context.Context, cores int) (p replay.Prediction, _ error) {
	s, err := r.run(ctx, queryThreads, filepath.Join(r.b.Dir, "predict"), strconv.Itoa(cores))
	if err != nil {
		return p, err
	}
	return p, json.Unmarshal([]byte(s.Stdout), &p)
}

func (r *coresRun) addPrediction(ctx context.Context, name string) (float64, error) {
	p, err := r.predict(ctx, predictedCores)
	if err != nil {
		return 0, err
	}
	speedUp, coverage := r.speedUp(p.Duration), p.Recorded.Seconds()/p.Total.Seconds()
	note := fmt.Sprintf("on %d cores; %.1f s of CPU time on two; the trace covers %.0f%%", predictedCores, r.ordinary.CPU.Seconds(), 100*coverage)
	if coverage < minCoverage {
		note += ", which is too little"
	}
	r.b.Logf("   %s: %.1f times %s", name, speedUp, note)
	r.b.Add(measure.Result{Name: name, Value: speedUp, Unit: "x", Note: note})
	return speedUp, nil
}

// addCheck tests the model: a replay for two cores must predict the wall time of the ordinary run.
func (r *coresRun) addCheck(ctx context.Context, name string) error {
	p, err := r.predict(ctx, queryThreads)
	if err != nil {
		return err
	}
	check := measure.Result{Name: name, Value: p.Duration.Seconds(), Unit: "s", Note: "for two cores; the ratio is near 1 on an idle machine"}
	r.b.Add(check.WithPeer("wall time", r.ordinary.Wall.Seconds(), measure.LowerIsBetter))
	return nil
}

// linksDir is beside the generated files, because a hard link cannot leave its file system.
func linksDir(b *measure.Bench) string { return filepath.Join(b.Data, "cores-links") }

// linkSales returns a directory with the dimensions, and with a table of sales of the query's size.
func linkSales(ctx context.Context, b *measure.Bench, q coresQuery) (string, error) {
	data, err := dataset(ctx, b, "cores-"+strconv.Itoa(q.rows), func() (string, error) { return salesScript(b, q.rows) })
	if err != nil {
		return "", err
	}
	dir := linksDir(b)
	err = errors.Join(os.RemoveAll(dir), os.MkdirAll(filepath.Join(dir, "sales"), 0o755))
	for _, table := range []string{"products.parquet", "stores.parquet", "days.parquet"} {
		err = errors.Join(err, os.Symlink(filepath.Join(data, table), filepath.Join(dir, table)))
	}
	for i := 0; i < q.files && err == nil; i++ {
		err = os.Link(filepath.Join(data, fmt.Sprint(i%differentFiles, ".parquet")), filepath.Join(dir, "sales", fmt.Sprintf("%06d.parquet", i)))
	}
	return dir, err
}

func salesScript(b *measure.Bench, rows int) (string, error) {
	scripts := filepath.Join(b.Root, "tools", "bench", "workloads", "data")
	sales, salesErr := os.ReadFile(filepath.Join(scripts, "cores.sql"))
	sql, err := os.ReadFile(filepath.Join(scripts, "cores-dimensions.sql"))
	for file := range differentFiles {
		sql = append(sql, strings.NewReplacer("${file}", strconv.Itoa(file), "${rows}", strconv.Itoa(rows)).Replace(string(sales))...)
	}
	return string(sql), errors.Join(salesErr, err)
}
