package paths

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// errImpossible means that the parts of a case do not go together, as for a map in PostgreSQL.
var errImpossible = errors.New("the case is impossible")

// path is a case of the first generator. A nil source or sink stands for the first store that fits.
type path struct {
	column       column
	source, sink *store
	route        *route
	probe        *probe
}

// label names what the path chooses explicitly.
func (p path) label() (group, member string) {
	words := []string{p.probe.name}
	if p.source != nil {
		words = append(words, "from", p.source.name)
	}
	if p.route != direct {
		words = append(words, "via", p.route.name)
	}
	if p.sink != nil {
		words = append(words, "to", p.sink.name)
	}
	return strings.Join(words, " "), p.column.name
}

func (p path) tier() tier {
	highest := p.route.tier
	for _, s := range []*store{p.source, p.sink} {
		if s != nil {
			highest = max(highest, s.tier)
		}
	}
	return highest
}

func (p path) simpler() []testCase {
	return each(p.simplerPaths(), func(p path) testCase { return p })
}

func (p path) simplerPaths() []path {
	var paths []path
	if p.route != direct {
		paths = append(paths, path{p.column, p.source, p.sink, direct, p.probe})
	}
	if p.sink != nil {
		paths = append(paths, path{p.column, p.source, nil, p.route, p.probe})
	}
	if p.source != nil {
		paths = append(paths, path{p.column, nil, p.sink, p.route, p.probe})
	}
	if p.probe != copyProbe {
		paths = append(paths, path{p.column, p.source, p.sink, p.route, copyProbe})
	}
	for _, c := range p.column.inner {
		paths = append(paths, path{c, p.source, p.sink, p.route, p.probe})
	}
	return paths
}

// job is a path with both its stores, its input and DuckDB's result.
type job struct {
	path
	input, want table
	steps       []string // from the stream t to the result
}

// choose returns the given store, or else the first brief one, if it is suitable.
func choose(given *store, suitable func(*store) bool) (*store, error) {
	for _, s := range stores {
		if (s == given || given == nil && s.tier == brief) && suitable(s) {
			return s, nil
		}
	}
	return nil, errImpossible
}

// prepare omits the values that the path's stores or the other given ones cannot hold.
func (p path) prepare(e *env, others ...*store) (job, error) {
	c := p.column
	if !p.probe.appliesTo(c) || p.route.streaming && !p.probe.streams || p.sink != nil && (p.sink.readOnly || !p.route.writes(p.sink)) {
		return job{}, errImpossible
	}
	j := job{path: p, steps: []string{sqlBlock("q", p.probe.query(c))}}
	var err error
	j.source, err = choose(p.source, func(s *store) bool { return s.provides(c) && p.route.reads(s) })
	if err != nil {
		return job{}, err
	}
	values := c.values
	for _, s := range append([]*store{j.source, p.sink, p.route.limits}, others...) {
		values = filter(values, func(v *value) bool { return s == nil || c.spelled || s.holds(c.typ, v) })
	}
	if !slices.Contains(values, c.values[0]) || !slices.Contains(values, c.values[1]) {
		return job{}, errImpossible
	}
	j.input = table{Type: c.typ}
	for i := range max(len(values)+ordinaryValues, p.route.rows) { // some values repeat, for groups and joins
		j.input.Rows = append(j.input.Rows, row{i + 1, values[i%len(values)]})
	}
	j.want, err = e.db.table("WITH t AS (" + selectRows(j.input) + ") " + p.probe.oracleQuery(c))
	if err != nil {
		return job{}, err
	}
	j.sink, err = choose(p.sink, func(s *store) bool { return s.accepts(j.want) && p.route.writes(s) && (s.file || !p.probe.ordered) })
	if err != nil {
		return job{}, err
	}
	j.want.Type = j.want.Type.replace(j.sink.substitutes)
	if !p.probe.ordered {
		j.want.sortByID()
	}
	return j, nil
}

func (p path) check(e *env) error {
	j, err := p.prepare(e)
	if err != nil {
		return err
	}
	got, err := j.result(e)
	if err == nil {
		err = e.db.compare(got, j.want, j.source.untyped || p.probe.name == "default") // exceptions.ResultWidth
	}
	return j.excuse(e, err)
}

// result runs the job along its route, and reads the sink.
func (j job) result(e *env) (table, error) {
	e.reset()
	if err := j.route.run(e, j); err != nil {
		return table{}, err
	}
	got, err := j.sink.read(e, j.want.Type)
	if err != nil {
		return table{}, faultf(unreadable, "%v", err)
	}
	if !j.probe.ordered {
		got.sortByID()
	}
	return got, nil
}

// sourceBlocks returns the blocks that read the job's column from a store as the named stream.
func (j job) sourceBlocks(s *store, name, arguments string) []string {
	t := j.column.typ
	if !s.file || !s.untyped || j.column.spelled || declaration(t) == "" {
		return []string{sourceBlock(name, arguments)}
	}
	arguments += fmt.Sprintf(`, types=["v=%s"]`, declaration(t))
	if t.is(needsCast...) {
		return []string{sourceBlock("texts", arguments), sqlBlock(name, "SELECT id, v::"+t.SQL+" AS v FROM texts")}
	}
	return []string{sourceBlock(name, arguments)}
}

// writeInput returns the blocks that read the input as the named stream.
func (j job) writeInput(e *env, name string) ([]string, error) {
	arguments, err := j.source.write(e, j.input)
	return j.sourceBlocks(j.source, name, arguments), err
}

// pipelineAfter prepares the sink, and completes a pipeline whose first blocks give the stream t.
func (j job) pipelineAfter(e *env, blocks []string) (string, error) {
	blocks = slices.Concat(blocks, j.steps)
	if j.sink.file {
		return pipeline(append(blocks, fileSink("out."+j.sink.name))...), nil
	}
	sink, err := j.sink.sink(e, j.want.Type)
	return pipeline(append(blocks, sink)...), err
}

// pipeline prepares both stores.
func (j job) pipeline(e *env) (string, error) {
	blocks, err := j.writeInput(e, "t")
	if err != nil {
		return "", err
	}
	return j.pipelineAfter(e, blocks)
}
