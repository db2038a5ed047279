package streamtest

import (
	"testing"

	"github.com/runink/runink/pipeline/execstep"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/servers"
)

// The step's code changes between the runs, so a retraction that called it again would not match the first result.
func TestPythonStepOnStreams(t *testing.T) {
	t.Setenv(execstep.PythonVariable, servers.Python(t))
	for from, want := range map[string][]string{
		"log": {`{"x":"old ann"}`, `{"x":"new bob"}`},
		"a":   {`{"x":"old ann","op":"insert"}`, `{"x":"old ann","op":"delete"}`, `{"x":"new bob","op":"insert"}`},
	} {
		step := `@step("step.py:label", from=` + from + `, input=[s], output="x.yaml")`
		const selected = "\n\n" + `@step("select", fields=[x])`
		s := newChangingTables(t)
		s.put("x.yaml", "{apiVersion: v3.1.0, kind: DataContract, schema: [{name: x, properties: [{name: x, logicalType: string}]}]}")
		s.put("step.py", "def label(rows): return ['old ' + s for s in rows['s'].to_pylist()]")
		s.runIncrementally(step+selected, 1, local.Options{})
		s.put("step.py", "def label(rows): return ['new ' + {'bob': 'bob'}[s] for s in rows['s'].to_pylist()]")
		s.putVersion(2, 2, "a", "unknown")
		s.putVersion(3, 1, "a", "bob")
		if from == "log" {
			step += " @parallel(1, max=2)"
		}
		s.runIncrementally(step+selected, 3, local.Options{})
		s.wantLines("out.jsonl", want...)
		if rejected := s.lines("rejected.jsonl"); len(rejected) != 1 {
			t.Errorf("from %s: got the dead letters %q, want one", from, rejected)
		}
	}
}
