package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/runink/runink/pipeline/engine"
)

// qualityRules measures what rules add to the pipelines of the group rows, which do little else than read and write.
func qualityRules(ctx context.Context, b *bench) error {
	r := &rowsRun{b: b, dir: filepath.Join(b.dir, "quality"), programs: map[string][]string{}}
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		return err
	}
	var err error
	if r.base, err = readFlights(filepath.Join(b.root, "examples", "flights", "data", "flights.jsonl")); err != nil {
		return err
	}
	n := pick(b, 3_000_000, 30_000)
	if _, err := writeRows(r.input(canonical), r.base, n, canonical); err != nil {
		return err
	}
	for _, c := range []struct{ name, without, with, note string }{
		{"go", "Flights", "FlightsRules", "rowCount, missingValues, range and an expression; Go steps"},
		{"no-go", "Stock", "StockRules", "the same rules; the stock engine"},
		{"duplicates", "Flights", "FlightsDuplicates", "duplicateValues of three columns; Go steps"},
	} {
		wall, cpu, err := r.costOfRules(ctx, c.without, c.with, n)
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		b.add(Result{Name: "quality/" + c.name, Value: wall, Unit: "%", Note: fmt.Sprintf("time that the rules add, median of paired runs; %d rows; %s", n, c.note)})
		b.add(Result{Name: "quality/" + c.name + "/cpu", Value: cpu, Unit: "%", Note: "the same of user and system time"})
	}
	return nil
}

// costOfRules runs two scenarios in pairs, each of them first in turn, and returns by how many percent the second is slower.
func (r *rowsRun) costOfRules(ctx context.Context, without, with string, rows int) (wall, cpu float64, err error) {
	order := []string{without, with}
	for _, s := range order {
		if r.programs[s], err = r.build(ctx, s); err != nil {
			return 0, 0, err
		}
	}
	var walls, cpus []float64
	for round := range r.b.repeats(21, 1) {
		took := map[string]spent{}
		for _, s := range order {
			if took[s], err = r.local(ctx, s, nil, "-input", "flights="+r.input(canonical)); err != nil {
				return 0, 0, err
			}
		}
		slices.Reverse(order)
		a, b := took[without], took[with]
		var res engine.LocalResult
		if err := json.Unmarshal([]byte(b.out), &res); err != nil {
			return 0, 0, err
		}
		if len(res.Quality) == 0 || res.Quality[0].Rows != int64(rows) {
			return 0, 0, fmt.Errorf("the rules have not seen all %d rows: %+v", rows, res.Quality)
		}
		r.b.logf("   %s round %d: %.3f s (cpu %.3f), without rules %.3f s (cpu %.3f)", with, round+1, b.wall.Seconds(), b.cpu.Seconds(), a.wall.Seconds(), a.cpu.Seconds())
		walls, cpus = append(walls, 100*(b.wall.Seconds()/a.wall.Seconds()-1)), append(cpus, 100*(b.cpu.Seconds()/a.cpu.Seconds()-1))
	}
	return median(walls), median(cpus), nil
}
