package acceptance

import (
	"slices"
	"strings"
	"testing"
)

const nestedContract = `apiVersion: v3.1.0
kind: DataContract
schema:
  - name: orders
    properties:
      - name: buyer
        logicalType: object
        properties:
          - {name: email, logicalType: string, required: true, tags: [pii], logicalTypeOptions: {pattern: "@"}}
      - name: lines
        logicalType: array
        items: {logicalType: object, properties: [{name: qty, logicalType: integer, logicalTypeOptions: {minimum: 1}}, {name: rate, logicalType: number, logicalTypeOptions: {minimum: 0}}]}
      - {name: scores, logicalType: array, items: {logicalType: integer, logicalTypeOptions: {maximum: 5}}}
`

func runNestedContract(t *testing.T, input, sinkOptions string) outcome {
	t.Helper()
	dir := t.TempDir()
	write(t, dir, "order.odcs.yaml", nestedContract)
	write(t, dir, "in.jsonl", input)
	got := run(t, dir, strings.NewReplacer("FILE", "in.jsonl", "KEYS", "", "contracts.TYPE", "order.odcs.yaml", `out.jsonl"`, `out.jsonl"`+sinkOptions).Replace(copyPipelineDSL))
	if got.err != nil {
		t.Fatal(got.err)
	}
	return got
}

func TestContractChecksMembers(t *testing.T) {
	valid := []string{
		`{"buyer":{"email":"ann@example.com","other":1},"lines":[{"qty":1},{"qty":"2"},{"qty":3.0},{}],"scores":[5]}`,
		`{"buyer":null,"lines":null,"scores":null}`,
	}
	invalid := []struct{ row, cause string }{
		{`{"buyer":{}}`, `buyer.email breaks the rule \"required\"`},
		{`{"buyer":{"email":"ann"}}`, `buyer.email breaks the rule \"pattern\"`},
		{`{"lines":[{"qty":1},{"qty":"0"}]}`, `lines[1].qty breaks the rule \"min\"`},
		{`{"lines":[{"qty":1.5}]}`, `lines[0].qty breaks the rule \"type\"`},
		{`{"lines":[{"rate":"NaN"}]}`, `lines[0].rate breaks the rule \"min\"`},
		{`{"scores":[1,6]}`, `scores[1] breaks the rule \"max\"`},
	}
	input := slices.Clone(valid)
	for _, c := range invalid {
		input = append(input, c.row)
	}
	got := runNestedContract(t, strings.Join(input, "\n"), "")
	if !slices.Equal(got.rows, valid) || len(got.deadLetters) != len(invalid) {
		t.Fatalf("rows = %q, dead letters = %q", got.rows, got.deadLetters)
	}
	for i, c := range invalid {
		if !strings.Contains(got.deadLetters[i], c.cause) {
			t.Errorf("dead letter = %s, want %s", got.deadLetters[i], c.cause)
		}
	}
}

func TestPIIMarkOnAMemberMasksItsColumn(t *testing.T) {
	got := runNestedContract(t, `{"buyer":{"email":"ann@example.com"},"lines":[{"qty":1}]}`, ", mask=true")
	if want := []string{`{"buyer":null,"lines":[{"qty":1}],"scores":null}`}; !slices.Equal(got.rows, want) {
		t.Errorf("rows = %q, want %q", got.rows, want)
	}
}
