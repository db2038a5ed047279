package paths

import (
	"reflect"
	"slices"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/logical/rules"
	"github.com/runink/runink/pipeline/scripttest"
	"github.com/runink/runink/tools/testenv"
)

func TestEveryFormatAndConnectorHasAStore(t *testing.T) {
	byName := map[string]*store{}
	for _, s := range stores {
		byName[s.name] = s
	}
	for _, f := range formats.All {
		if f.Name == plan.BlobFormat { // Its files hold no rows.
			continue
		}
		if s := byName[f.Name]; s == nil || s.write == nil || s.readOnly && len(f.Suffixes) > 0 {
			t.Errorf("the format %s needs a store in stores.go that tests its source and any sink", f.Name)
		}
	}
	for _, scheme := range connect.Schemes {
		if byName[scheme] == nil && !slices.Contains(byteCarriers, scheme) {
			t.Errorf("add the connector %s to stores or byteCarriers", scheme)
		}
	}
}

func TestEveryRuleHasAProbe(t *testing.T) {
	for _, rule := range rules.All() {
		if ruleProbes[rule] == nil {
			t.Errorf("add a query for the rule %q to ruleProbes", rule)
		}
	}
}

// The checks share one DuckDB process.
func TestGenerator(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	e := newEnv(t)
	for name, check := range map[string]func(*testing.T, *env){
		"regressions exist": checkRegressionsExist, "nested values": checkNestedValues, "comparison": checkComparison, "routes spill": checkRoutesSpill,
		"rules apply": checkRulesApply,
	} {
		t.Run(name, func(t *testing.T) { check(t, e) })
	}
}

func checkRegressionsExist(t *testing.T, e *env) {
	sampled := each(filter(sweep(e.columns), func(c testCase) bool { return c.tier() != long }), nameOf)
	for _, name := range regressions {
		if !slices.Contains(sampled, name) {
			t.Errorf("no sample can have the case %q", name)
		}
	}
}

// A generated value must return from DuckDB unchanged.
func checkNestedValues(t *testing.T, e *env) {
	for seed := range uint64(10) {
		c := randomColumn(newRand(seed), e.columns, 2)
		want := table{c.typ, each(c.values, func(v *value) row { return row{1, v} })}
		got, err := e.db.table(selectRows(want))
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %v, want %v: %v", got, want, err)
		}
	}
}

func checkComparison(t *testing.T, e *env) {
	for _, tt := range []struct {
		gotType, got, wantType, want string
		symptom                      symptom
	}{
		{"BIGINT", "2", "INTEGER", "2", wrongType},
		{"INTEGER", "2.4", "INTEGER", "2", wrongValue},
		{"DOUBLE", "7", "DOUBLE", "7.0", ""},
		{"DOUBLE", "0", "DOUBLE", "-0.0", wrongValue},
		{"INTERVAL", "P14M3DT1M0.5S", "INTERVAL", "1 year 2 months 3 days 00:01:00.5", ""},
		{"INTERVAL", "PT48H", "INTERVAL", "2 days", wrongValue},
		{"TIMESTAMP", "2024-01-01T10:00:00", "TIMESTAMP", "2024-01-01 10:00:00", ""},
		{"TIMESTAMP", "2024-01-01T10:00:00Z", "TIMESTAMP", "2024-01-01 10:00:00", wrongValue},
		{"JSON", "[9007199254740992]", "JSON", "[9007199254740993]", wrongValue},
	} {
		inList := func(typ, text string) table {
			return table{parseType(typ + "[]"), []row{{1, compound(&value{Text: text})}}}
		}
		if err := e.db.compare(inList(tt.gotType, tt.got), inList(tt.wantType, tt.want), false); symptomOf(err) != tt.symptom {
			t.Errorf("%+v: got %v", tt, err)
		}
	}
}

func checkRoutesSpill(t *testing.T, e *env) {
	mode := filter(scripttest.Modes, func(m scripttest.Mode) bool { return m.Memory > 0 })[0]
	mode.TempDir = e.path("missing")
	for _, p := range probesNamed("carry", "sort", "group") {
		if err := (path{column: e.columns[0], route: inMode(mode), probe: p}).check(e); errs.KindOf(err) != errs.Exhausted {
			t.Errorf("%s should spill, and so fail without a temporary directory; got %v", p.name, err)
		}
	}
}

func checkRulesApply(t *testing.T, e *env) {
	scalar := filter(e.columns, func(c column) bool { return c.typ.is("int64") })[0]
	for _, rule := range rules.All() {
		p := path{column: scalar, route: direct, probe: ruleProbes[rule]}
		if !p.probe.appliesTo(scalar) {
			p.column = structColumn(scalar, scalar)
		}
		j, err := p.prepare(e)
		e.must(err)
		_, err = j.source.write(e, j.input)
		e.must(err)
		on, err := j.largeQuery().Compile(t.Context(), e.dir)
		e.must(err)
		off, err := j.largeQuery(rule).Compile(t.Context(), e.dir)
		e.must(err)
		if rule.ChangesSteps() && reflect.DeepEqual(on.Plans, off.Plans) {
			t.Errorf("the rule %q does not change the plan of its probe", rule)
		}
	}
}
