package paths

import (
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/runink/runink/pipeline/logical/rules"
)

// testCase is a case of either generator.
type testCase interface {
	// label names the class of the case. The member has no spaces.
	label() (group, member string)
	tier() tier
	// check returns nil, a *fault, an excused, errImpossible,  or an error of the generator.
	check(*env) error
	// simpler returns the cases that lack one feature of this one.
	simpler() []testCase
}

func nameOf(c testCase) string {
	group, member := c.label()
	return group + ": " + member
}

func probesNamed(names ...string) []*probe {
	return filter(probes, func(p *probe) bool { return slices.Contains(names, p.name) })
}

// sweep combines every listed type with every query, store, route and variation, changing one of them at a time.
func sweep(listed []column) []testCase {
	cases := append(documents(), path{nullMember(), jsonLines, nil, direct, probesNamed("count parts")[0]})
	cases = append(cases, path{longMember(), jsonLines, nil, direct, exactPartProbe})
	cases = append(cases, nestedPaths(listed)...)
	for _, c := range slices.Concat(listed, spelledColumns()) {
		cases = slices.Concat(cases, sweepPaths(c), sweepEquivalences(c))
	}
	return cases
}

// nestedPaths puts every listed type into a list and a struct.
func nestedPaths(listed []column) (cases []testCase) {
	for _, c := range listed {
		for _, p := range probesNamed("part", "unnest", "sort", "rank", "max") {
			cases = append(cases, path{listColumn(c), nil, nil, direct, p})
		}
		cases = append(cases, path{structColumn(c, c), postgres, nil, direct, partProbe})
		for _, place := range []copyPlace{fileCopy(jsonLines), icebergCopy} {
			cases = append(cases, equivalence{path{structColumn(c, c), postgres, nil, direct, partProbe}, copiedTo(place)})
		}
	}
	return cases
}

func sweepPaths(c column) []testCase {
	var cases []testCase
	add := func(source, sink *store, r *route, probes []*probe) {
		for _, p := range probes {
			cases = append(cases, path{c, source, sink, r, p})
		}
	}
	for _, s := range stores[1:] { // the plain paths use the first
		add(s, nil, direct, probesNamed("copy", "rank", "equal", "part", "count parts", "span", "add computed"))
		add(nil, s, direct, probesNamed("copy"))
	}
	if c.spelled {
		return cases
	}
	add(nil, nil, direct, probes)
	cases = slices.Concat(cases, replicas(c), measurements(c))
	add(csv, iceberg, direct, probesNamed("copy"))
	add(postgres, iceberg, direct, probesNamed("copy"))
	add(nil, nil, checkpointed, probesNamed("carry", "group", "max"))
	add(nil, nil, underContract, probesNamed("copy", "max"))
	for _, r := range batchRoutes {
		add(nil, nil, r, probesNamed("carry", "sort", "group"))
	}
	for _, r := range []*route{captured, throughPython, throughPythonObjects, throughGo} {
		add(nil, nil, r, probesNamed("copy"))
	}
	// A declared type must not depend on whether edge values are present.
	first := column{name: "first_" + c.name, typ: c.typ, values: []*value{c.values[0], c.values[0]}}
	for _, s := range []*store{postgres, postgresNumeric, mysql} {
		cases = append(cases, path{first, s, nil, direct, copyProbe})
	}
	return append(cases, suggestedTable{c})
}

func sweepEquivalences(c column) []testCase {
	var cases []testCase
	add := func(source *store, variations []*variation, probes ...string) {
		for _, v := range variations {
			for _, p := range probesNamed(probes...) {
				cases = append(cases, equivalence{path{c, source, nil, direct, p}, v})
			}
		}
	}
	if c.spelled {
		add(csv, each(stores, writtenAs), "rank")
		add(csv, []*variation{reversed, copiedTo(fileCopy(parquet))}, "rank", "span")
		return cases
	}
	add(nil, copies(), "copy")
	add(postgres, copies(), "copy", "rank")
	for _, rule := range rules.All() {
		add(nil, []*variation{without(rule)}, ruleProbes[rule].name)
	}
	add(nil, []*variation{asBuiltinSteps}, slices.Collect(maps.Keys(builtinSteps))...)
	add(nil, []*variation{split, secondReader, tinyFiles}, "less", "part")
	for _, source := range []*store{csv, jsonLines} {
		add(source, []*variation{copiedTo(fileCopy(parquet)), split, reversed, afterNulls}, "equal", "part", "zone")
	}
	return cases
}

func newRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0)) }

// randomCase combines the features freely, and generates nested types. The seed determines the case.
func randomCase(seed uint64, listed []column) testCase {
	r := newRand(seed)
	c := randomColumn(r, listed, pick(r, []int{0, 0, 1, 1, 2, 3}))
	p := path{column: c, route: direct, probe: pick(r, filter(probes, func(p *probe) bool { return p.appliesTo(c) }))}
	if r.IntN(2) == 0 {
		p.source = pick(r, stores)
	}
	switch n := r.IntN(10); {
	case n < 1:
		rule := pick(r, rules.All())
		p.probe = ruleProbes[rule]
		return equivalence{p, without(rule)}
	case n < 4:
		return equivalence{p, pick(r, variations())}
	}
	if r.IntN(2) == 0 {
		p.sink = pick(r, stores)
	}
	// A Go step costs as much as a hundred other cases, and a Python step as much as twenty.
	switch n := r.IntN(500); {
	case n < 1:
		p.route = throughGo
	case n < 6:
		p.route = pick(r, []*route{throughPython, throughPythonObjects})
	case n < 200:
		p.route = pick(r, engineRoutes)
	}
	return p
}

// shrink removes features from a case for as long as it keeps its symptom.
func shrink(e *env, c testCase, s symptom) testCase {
	for _, simpler := range c.simpler() {
		if symptomOf(simpler.check(e)) == s {
			return shrink(e, simpler, s)
		}
	}
	return c
}
