package execstep_test

import (
	"strings"
	"testing"
)

func TestContractsOfMembers(t *testing.T) {
	usePython(t)
	const person = "logicalType: object, properties: [{name: a, logicalType: integer, required: true}, " +
		"{name: s, logicalType: string, tags: [pii], logicalTypeOptions: {pattern: ^s}}]"
	for name, c := range map[string]struct {
		contract, result string
		want             []string
	}{
		"object":       {person, "[{'a': 1}, None, {}]", []string{`1,"{""a"":1`, `x.a breaks the rule \"required`}},
		"other member": {person, "[{'a': 1}, {'a': 1, 'more': 2}]", []string{"more"}},
		"wrong type":   {person, "[{'a': 1}, {'a': 1.5}, {}]", []string{"has type double instead of int64"}},
		"list of structs": {
			"logicalType: array, items: {" + person + "}", "pa.array([[{'a': 1, 's': 's'}], None, [None, {'a': 1, 's': 't'}]])",
			[]string{`1,"[{`, "\n2,\n", `x[1].s breaks the rule \"pattern`},
		},
		"list of numbers": {
			"logicalType: array, items: {logicalType: number, logicalTypeOptions: {minimum: 0, maximum: 1}}", "[[0.5], [0, 1.5], [-1]]",
			[]string{"1,[0.5]", `x[1] breaks the rule \"max`, `x[0] breaks the rule \"min`},
		},
		"unsupported": {"logicalType: array, items: {logicalType: string, unique: true}", "[]", []string{"not supported on a member"}},
		"recursive":   {"logicalType: object, properties: &p [{name: a, logicalType: object, properties: *p}]", "[]", []string{"failed", "contract"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFolder(t)
			f.writeContract("{name: x, " + c.contract + "}")
			f.writeStep("return " + c.result)
			f.expect(pipelineOf(pythonStep("")), c.want...)
		})
	}
	t.Run("query", func(t *testing.T) {
		f := newFolder(t)
		f.writeContract("{name: x, " + person + "}")
		f.writeStep("return [{'s': 'so', 'a': 1}, {'s': 't', 'a': 1}, None]")
		f.expect(pipelineOf(pythonStep("")+"\n\n@step(\"sql\")\n\"\"\"\nSELECT x.s, x.a + 1 AS b FROM f\n\"\"\""), "so,2\n", `rule \"pattern`)
	})
	t.Run("mask", func(t *testing.T) {
		f := newFolder(t)
		f.writeContract("{name: x, " + person + "}")
		f.writeStep("return [{'a': 1, 's': 'secret'}] * 3")
		f.expect(strings.Replace(pipelineOf(pythonStep("")), `out.csv"`, `out.csv", mask=true`, 1), "1,\n2,\n3,\n")
	})
}
