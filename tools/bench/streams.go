package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/tools/bench/nexmark"
)

// eventsPerSecond is Nexmark's rate, in the time of its events.
const eventsPerSecond = 10_000

// streams measures pipelines that never end.
func streams(ctx context.Context, b *bench) error {
	var err error
	if b.chosen("latency") {
		err = b.streamLatency(ctx)
	}
	if b.chosen("recovery") {
		err = errors.Join(err, b.streamRecovery(ctx))
	}
	if err = errors.Join(err, b.nexmark(ctx)); err == nil && !slices.ContainsFunc(b.results, func(r Result) bool { return groupOf(r.Name) == b.group.name }) {
		return fmt.Errorf("-queries: no name has %q in it (there are latency, recovery, count, and the queries in tools/bench/nexmark)", b.queries)
	}
	return err
}

// chosen reports whether -queries leaves something in.
func (b *bench) chosen(name string) bool {
	return slices.ContainsFunc(strings.Split(b.queries, ","), func(part string) bool { return strings.Contains(name, part) })
}

func (b *bench) events() int { return pick(b, int(b.scale)*1_000_000, 100_000) }

// events is a folder with some sources of Nexmark.
type events struct {
	dir  string
	rows map[string]int64
}

// writeEvents gives each source one file, because Flink reads several in any order and would find rows late.
func writeEvents(dir string, n int, sources ...string) (events, error) {
	rows, err := nexmark.NewGenerator(eventsPerSecond).Write(dir, n, sources...)
	return events{dir, rows}, err
}

// nexmarkRun has the queries take turns in Flink and in our program.
type nexmarkRun struct {
	b     *bench
	flink *flink
	warm  bool
	data  map[int]events // by their number
}

// streamCost is what a query takes.
type streamCost struct {
	ours, flink float64 // rows in a processor second
	// followed and bounded are the processor seconds of our whole process, and memory is the MB of the followed one.
	followed, bounded, memory float64
}

func (b *bench) nexmark(ctx context.Context) (err error) {
	all, err1 := nexmark.Queries()
	count, err2 := nexmark.Read("count")
	queries := slices.DeleteFunc(append(all, count), func(q nexmark.Query) bool { return !b.chosen(q.Name) })
	if err := errors.Join(err1, err2); err != nil || len(queries) == 0 {
		return err
	}
	r := &nexmarkRun{b: b, data: map[int]events{}}
	if r.flink, err = startFlink(ctx, b); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.flink.close()) }()
	var costs []streamCost
	for _, q := range queries {
		c, failure := r.measure(ctx, q)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if failure != nil {
			r.b.logf("   %s: %v", q.Name, failure)
			err = errors.Join(err, fmt.Errorf("%s: %w", q.Name, failure))
			continue
		}
		b.addRate("streams/nexmark/"+q.Name, c)
		if q.Name != count.Name {
			costs = append(costs, c)
			continue
		}
		b.add(Result{Name: "streams/count/memory", Value: c.memory, Unit: "MB", Note: "resident at most, of the whole process"})
		b.addCheckpoints("streams/count/checkpoints", c)
	}
	if len(costs) > 0 && err == nil {
		mean := meanCost(costs)
		b.addRate(fmt.Sprintf("streams/nexmark/mean-of-%d", len(costs)), mean)
		b.addCheckpoints("streams/nexmark/checkpoints", mean)
	}
	return err
}

func (b *bench) addRate(name string, c streamCost) {
	note := fmt.Sprint(b.events(), " events, checkpoints every second; of each program a run on a tenth of the events is subtracted, and Flink is warm")
	b.add(Result{Name: name, Value: c.ours, Unit: "rows/cpu s", Note: note}.against("flink", c.flink, higher))
}

func (b *bench) addCheckpoints(name string, c streamCost) {
	b.add(Result{Name: name, Value: c.followed, Unit: "s", Note: "processor time of the whole process"}.against("bounded run", c.bounded, lower))
}

// meanCost returns the geometric means of rates and times.
func meanCost(costs []streamCost) streamCost {
	mean := streamCost{ours: 1, flink: 1, followed: 1, bounded: 1}
	root := func(x float64) float64 { return math.Pow(x, 1/float64(len(costs))) }
	for _, c := range costs {
		mean = streamCost{ours: mean.ours * root(c.ours), flink: mean.flink * root(c.flink), followed: mean.followed * root(c.followed), bounded: mean.bounded * root(c.bounded)}
	}
	return mean
}

// inputs returns the events of a query, and a tenth of them.
func (r *nexmarkRun) inputs(q nexmark.Query) (sizes [2]events, err error) {
	n, sources := r.b.events(), []string{nexmark.Persons, nexmark.Auctions, nexmark.Bids}
	if !slices.Contains(q.Sources, nexmark.Bids) { // The others are too few to measure.
		n, sources = 5*n, sources[:2]
	}
	for i, n := range []int{n, n / 10} {
		if r.data[n].dir == "" && err == nil {
			r.data[n], err = writeEvents(filepath.Join(r.b.dir, fmt.Sprint("events-", n)), n, sources...)
		}
		sizes[i] = r.data[n]
	}
	return sizes, err
}

// measure takes the difference of two sizes, which leaves out the start, the planning and the first slow rows of each program.
func (r *nexmarkRun) measure(ctx context.Context, q nexmark.Query) (streamCost, error) {
	sizes, err := r.inputs(q)
	if err != nil {
		return streamCost{}, err
	}
	all, tenth, rows := sizes[0], sizes[1], 0.0
	for _, source := range q.Sources {
		rows += float64(all.rows[source] - tenth.rows[source])
	}
	site, theirs := filepath.Join(r.b.dir, "site"), filepath.Join(r.b.dir, "flink-out")
	warming := tenth
	if !r.warm { // Java compiles what all queries share during the first one.
		warming, r.warm = all, true
	}
	if _, err := r.flink.run(q, warming.dir, theirs); err != nil {
		return streamCost{}, err
	}
	var ours, flink, followed, bounded, memory []float64
	for round := range r.b.repeats(3, 1) {
		whole, err1 := r.bounded(ctx, q, all, site)
		little, err2 := r.follow(ctx, q, tenth, site)
		much, err3 := r.follow(ctx, q, all, site)
		flinkMuch, err4 := r.flink.run(q, all.dir, theirs)
		if err := errors.Join(err1, err2, err3, err4); err != nil {
			return streamCost{}, err
		}
		results, err := nexmark.Same(filepath.Join(site, "out"), theirs)
		if err != nil {
			return streamCost{}, fmt.Errorf("our rows are not Flink's, so there is no figure (-keep leaves the last ones): %w", err)
		}
		flinkLittle, err := r.flink.run(q, tenth.dir, theirs)
		if err != nil {
			return streamCost{}, err
		}
		r.b.logf("   %s round %d: %d equal rows; processor seconds: runink %.2f - %.2f (bounded %.2f, %d MB), flink %.2f - %.2f",
			q.Name, round+1, results, much.cpu.Seconds(), little.cpu.Seconds(), whole.cpu.Seconds(), much.memory/1e6, flinkMuch, flinkLittle)
		ours, flink = append(ours, (much.cpu-little.cpu).Seconds()), append(flink, flinkMuch-flinkLittle)
		followed, bounded, memory = append(followed, much.cpu.Seconds()), append(bounded, whole.cpu.Seconds()), append(memory, float64(much.memory)/1e6)
	}
	const tick = 1.0 / ticksPerSecond // At the sizes of -quick, noise can make a difference negative.
	return streamCost{rows / max(median(ours), tick), rows / max(median(flink), tick), median(followed), median(bounded), median(memory)}, nil
}

func (r *nexmarkRun) bounded(ctx context.Context, q nexmark.Query, e events, site string) (spent, error) {
	if err := newSite(site, q.Pipeline(false, "1s"), e.dir); err != nil {
		return spent{}, err
	}
	return spend(ctx, site, nil, r.b.localRun()...)
}

func (r *nexmarkRun) follow(ctx context.Context, q nexmark.Query, e events, site string) (spent, error) {
	if err := newSite(site, q.Pipeline(true, "1s"), e.dir); err != nil {
		return spent{}, err
	}
	s, err := r.b.startStream(ctx, site, nil)
	if err != nil {
		return spent{}, err
	}
	defer s.kill()
	if _, err := s.committed(func(c *checkpoint.Stream) bool { return q.HasRead(c, e.rows) }); err != nil {
		return spent{}, err
	}
	return s.stop()
}
