package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
)

// projectModel is the oracle of TestRandomProjects. Each pipeline writes a table with one row. A column is a constant, or a column
// of an input plus a constant. A pipeline's inputs precede it.
type projectModel struct {
	pipelines []modelPipeline
	base      int // the variable that all constants include
	lastID    int
}

type modelPipeline struct {
	table, path string
	statedName  string
	inputs      []string
	columns     []modelColumn
	hasTypo     bool
}

type modelColumn struct {
	name         string
	table, field string // empty for a constant
	add          int
	isFloat      bool // of a constant
}

func (m projectModel) clone() projectModel {
	m.pipelines = slices.Clone(m.pipelines)
	for i := range m.pipelines {
		m.pipelines[i].columns = slices.Clone(m.pipelines[i].columns)
	}
	return m
}

func (p *modelPipeline) name() string {
	if p.statedName != "" {
		return p.statedName
	}
	return "shop." + strings.ReplaceAll(strings.TrimSuffix(p.path, ".dsl"), "/", ".")
}

func (p *modelPipeline) text() string {
	section, from := `@language("0.5")`, ""
	if p.statedName != "" {
		section += fmt.Sprintf(" @name(%q)", p.statedName)
	}
	if p.hasTypo {
		section += " @onwer(ann)"
	}
	if len(p.inputs) > 0 {
		section += " @schedule(on=[" + strings.Join(p.inputs, ", ") + "])"
		from = " FROM " + strings.Join(p.inputs, ", ")
	}
	var items []string
	for _, c := range p.columns {
		switch {
		case c.table != "":
			items = append(items, fmt.Sprintf("%s.%s + %d AS %s", c.table, c.field, c.add, c.name))
		case c.isFloat:
			items = append(items, fmt.Sprintf("(${base} + %d)::DOUBLE AS %s", c.add, c.name))
		default:
			items = append(items, fmt.Sprintf("(${base} + %d)::BIGINT AS %s", c.add, c.name))
		}
	}
	return fmt.Sprintf("%s\nScenario: Table\n\n@step(\"sql\", on_error=fail)\n\"\"\"\nSELECT %s%s\n\"\"\"\n\n@sink(\"table://%s\", on_error=fail)\n", section, strings.Join(items, ", "), from, p.table)
}

// modelValue is the value of a column.
type modelValue struct {
	n       int
	isFloat bool
}

// modelResult is what compiling and running a model gives.
type modelResult struct {
	tables  map[string]map[string]modelValue // of the pipelines that compile
	failed  []string                         // the paths of the pipelines with errors of their own
	bundles map[string]string                // by pipeline: everything that its bundle depends on
}

func (m *projectModel) evaluate() modelResult {
	r := modelResult{tables: map[string]map[string]modelValue{}, bundles: map[string]string{}}
	for _, p := range m.pipelines {
		row, hasErrors := m.evaluatePipeline(&p, r.tables)
		if hasErrors || p.hasTypo {
			r.failed = append(r.failed, p.path)
		} else if row != nil {
			r.tables[p.table] = row
			r.bundles[p.name()] = m.bundleOf(&p, r.tables)
		}
	}
	slices.Sort(r.failed)
	return r
}

// evaluatePipeline returns no row if an input is unknown. A query stops at the first such input.
func (m *projectModel) evaluatePipeline(p *modelPipeline, tables map[string]map[string]modelValue) (_ map[string]modelValue, hasErrors bool) {
	for _, input := range p.inputs {
		if tables[input] == nil {
			return nil, m.writerOf(input) == nil
		}
	}
	row := map[string]modelValue{}
	for _, c := range p.columns {
		value, exists := modelValue{m.base, c.isFloat}, true
		if c.table != "" {
			value, exists = tables[c.table][c.field]
		}
		if !exists {
			return nil, true
		}
		row[c.name] = modelValue{value.n + c.add, value.isFloat}
	}
	return row, false
}

func (m *projectModel) bundleOf(p *modelPipeline, tables map[string]map[string]modelValue) string {
	bundle := path.Base(p.path) + strings.ReplaceAll(p.text(), "${base}", fmt.Sprint(m.base))
	for _, input := range p.inputs {
		for _, c := range m.writerOf(input).columns {
			bundle += fmt.Sprint(" ", c.name, tables[input][c.name].isFloat)
		}
	}
	return bundle
}

func (m *projectModel) writerOf(table string) *modelPipeline {
	if i := slices.IndexFunc(m.pipelines, func(p modelPipeline) bool { return p.table == table }); i >= 0 {
		return &m.pipelines[i]
	}
	return nil
}

func (m *projectModel) named(name string) *modelPipeline {
	if i := slices.IndexFunc(m.pipelines, func(p modelPipeline) bool { return p.name() == name }); i >= 0 {
		return &m.pipelines[i]
	}
	return nil
}

// changesFrom returns a sorted line for each change that a plan must list.
func (m *projectModel) changesFrom(old *projectModel) (lines []string) {
	before, after := old.evaluate(), m.evaluate()
	for _, p := range old.pipelines {
		if m.named(p.name()) == nil {
			lines = append(lines, "remove "+p.name())
		}
	}
	for _, p := range m.pipelines {
		bundle, compiles := after.bundles[p.name()]
		if !compiles || bundle == before.bundles[p.name()] {
			continue
		}
		line := "update " + p.name()
		if old.named(p.name()) == nil {
			line = "add " + p.name()
		}
		lost := map[string]bool{}
		for name, was := range before.tables[p.table] {
			if now, exists := after.tables[p.table][name]; !exists || now.isFloat != was.isFloat {
				lost[p.table+"."+name] = true
			}
		}
		if len(lost) > 0 {
			line += " breaking" + m.brokenBy(old, p.table, lost, after)
		}
		lines = append(lines, line)
	}
	slices.Sort(lines)
	return lines
}

// brokenBy lists the deployed pipelines that do not compile any more, with their columns that derive from the lost ones.
func (m *projectModel) brokenBy(old *projectModel, table string, lost map[string]bool, after modelResult) (text string) {
	broken := map[string][]string{}
	for _, p := range old.pipelines {
		now := m.named(p.name())
		if _, compiles := after.bundles[p.name()]; compiles || now == nil {
			continue
		}
		var columns []string
		for _, c := range p.columns {
			if lost[c.table+"."+c.field] {
				lost[p.table+"."+c.name] = true
				columns = append(columns, p.table+"."+c.name)
			}
		}
		if len(columns) > 0 || slices.Contains(p.inputs, table) && slices.Contains(after.failed, now.path) {
			broken[p.name()] = slices.Sorted(slices.Values(columns))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(broken)) {
		text += fmt.Sprint(" ", name, broken[name])
	}
	return text
}

// downstreamOf returns the names of a pipeline and of those that depend on it.
func (m *projectModel) downstreamOf(first *modelPipeline) (names []string) {
	isReached := map[string]bool{}
	for _, p := range m.pipelines {
		if p.table == first.table || slices.ContainsFunc(p.inputs, func(input string) bool { return isReached[input] }) {
			isReached[p.table] = true
			names = append(names, p.name())
		}
	}
	slices.Sort(names)
	return names
}

func (m *projectModel) newName(prefix string) string {
	m.lastID++
	return fmt.Sprint(prefix, m.lastID)
}

// newPath makes the order of the files differ from that of the pipelines.
func (m *projectModel) newPath(random *rand.Rand) string {
	return []string{"", "a/", "a/b/", "z/"}[random.IntN(4)] + m.newName(string(rune('f'+random.IntN(9)))) + ".dsl"
}

func (m *projectModel) addPipeline(random *rand.Rand) {
	p := modelPipeline{table: m.newName("t"), path: m.newPath(random)}
	for _, i := range random.Perm(len(m.pipelines))[:min(len(m.pipelines), (random.IntN(5)+1)/2)] {
		p.inputs = append(p.inputs, m.pipelines[i].table)
	}
	for range 2 + random.IntN(2) {
		m.addColumn(random, &p)
	}
	m.pipelines = append(m.pipelines, p)
}

func (m *projectModel) addColumn(random *rand.Rand, p *modelPipeline) {
	c := modelColumn{name: m.newName("c"), add: 1 + random.IntN(9), isFloat: random.IntN(4) == 0}
	if len(p.inputs) > 0 && random.IntN(5) > 0 {
		if writer := m.writerOf(p.inputs[random.IntN(len(p.inputs))]); writer != nil {
			c.table, c.field = writer.table, writer.columns[random.IntN(len(writer.columns))].name
		}
	}
	p.columns = append(p.columns, c)
}

func (m *projectModel) edit(random *rand.Rand) {
	at := random.IntN(len(m.pipelines))
	p := &m.pipelines[at]
	column := random.IntN(len(p.columns))
	switch random.IntN(11) {
	case 0:
		m.addPipeline(random)
	case 1:
		m.addColumn(random, p)
	case 2:
		p.columns[column].add++
	case 3:
		m.base++
	case 4:
		p.columns[column].isFloat = !p.columns[column].isFloat
	case 5:
		p.statedName = ""
		p.path = m.newPath(random)
	case 6:
		p.statedName = p.name()
		p.path = m.newPath(random)
	case 7:
		p.hasTypo = true
	case 8:
		if len(m.pipelines) > 3 {
			m.pipelines = slices.Delete(m.pipelines, at, at+1)
		}
	default:
		if len(p.columns) > 1 {
			m.removeColumn(p, column, random.IntN(3) == 0)
		}
	}
}

func (m *projectModel) removeColumn(p *modelPipeline, column int, adaptsReaders bool) {
	name := p.columns[column].name
	p.columns = slices.Delete(p.columns, column, column+1)
	for _, reader := range m.pipelines {
		for i := range reader.columns {
			if c := &reader.columns[i]; adaptsReaders && c.field == name {
				c.table, c.field = "", ""
			}
		}
	}
}
