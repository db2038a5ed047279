package odcs_test

import (
	"strings"
	"testing"

	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/data/member"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/odcs"
)

const nestedOrders = `{apiVersion: v3.1.0, kind: DataContract, schema: [{name: orders, properties: [
  {name: buyer, logicalType: object, required: true, properties: [
    {name: email, logicalType: string, required: true, logicalTypeOptions: {pattern: "@"}},
    {name: born, logicalType: date, logicalTypeOptions: {format: dd.MM.yyyy}},
    {name: joined, logicalType: date}, {name: seen, logicalType: timestamp},
    {name: notes, logicalType: array}, {name: extra, logicalType: object}]},
  {name: lines, logicalType: array, items: {logicalType: object, properties: [
    {name: qty, logicalType: integer, logicalTypeOptions: {minimum: 1}},
    {name: price, logicalType: number, physicalType: "decimal(10,2)"},
    {name: flags, logicalType: array, items: {logicalType: boolean}}]}},
  {name: scores, logicalType: array, items: {logicalType: integer, logicalTypeOptions: {maximum: 5}}}]}]}`

func describedColumns(t *testing.T, contract string) []plan.Field {
	t.Helper()
	all, err := odcs.Describe([]byte(contract))
	if err != nil {
		t.Fatal(err)
	}
	return all[0].Fields
}

func TestDiffComparesMembers(t *testing.T) {
	for _, c := range []struct{ from, to, column, want string }{
		{"string, required: true", "string", "buyer", "breaking: column buyer.email may have missing values"},
		{"dd.MM.yyyy", "MM.dd.yyyy", "buyer", "breaking: column buyer.born changes its time format from 02.01.2006 to 01.02.2006"},
		{"{name: joined, logicalType: date},", "", "buyer", "breaking: column buyer.joined is removed"},
		{"{name: qty", "{name: unit, logicalType: string}, {name: qty", "lines", "compatible: column lines[].unit is added"},
		{"minimum: 1", "minimum: 0", "lines", "breaking: column lines[].qty changes its rule min from 1 to 0"},
		{"minimum: 1", "minimum: 2", "lines", "compatible: column lines[].qty changes its rule min from 1 to 2"},
		{"(10,2)", "(10,3)", "lines", "breaking: column lines[].price changes its type from decimal(2) to decimal(3)"},
		{"boolean", "string", "lines", "breaking: column lines[].flags[] changes its type from boolean to string"},
		{"maximum: 5", "", "scores", "breaking: column scores no longer has rules for its elements"},
	} {
		got := dataset.Diff(describedColumns(t, nestedOrders), describedColumns(t, strings.Replace(nestedOrders, c.from, c.to, 1)))
		if len(got) != 1 || got[0].Column != c.column || got[0].Verdict.String()+": "+got[0].Text != c.want {
			t.Errorf("%q replaced by %q: got %v, want %s", c.from, c.to, got, c.want)
		}
	}
}

func TestExportKeepsMembers(t *testing.T) {
	exported := contractOf(t, planOf(t, nestedOrders, sink), nil)
	if got := dataset.Diff(describedColumns(t, nestedOrders), describedColumns(t, exported)); len(got) > 0 {
		t.Errorf("the export changed the contract: %v\n%s", got, exported)
	}
	if _, err := odcs.ReadStrict([]byte(exported), ""); err != nil {
		t.Errorf("%v\n%s", err, exported)
	}
}

func TestStoredVerdictAgreesWithOlderReplicas(t *testing.T) {
	before, after := describedColumns(t, nestedOrders), describedColumns(t, strings.Replace(nestedOrders, "minimum: 1", "minimum: 2", 1))
	for version, want := range map[uint16]dataset.Verdict{3: dataset.Breaking, 4: dataset.Compatible} {
		if got := dataset.StoredVerdict(version, before, after); got != want {
			t.Errorf("state version %d: got %s, want %s", version, got, want)
		}
	}
}

func TestMalformedMemberRules(t *testing.T) {
	valid := describedColumns(t, nestedOrders)[1:2]
	for _, text := range []string{"{", "null", `{"items":{"members":[null]}}`, `{"members":[{}` + strings.Repeat(",{}", member.MaxParts) + "]}"} {
		bad := []plan.Field{{Name: "lines", Type: "json", Nullable: true, Rules: []plan.Rule{{Name: member.RuleName, Args: []string{text}}}}}
		if got := dataset.Diff(valid, bad); len(got) != 1 || !strings.HasPrefix(got[0].Text, "cannot read") {
			t.Errorf("%.40s: Diff = %v, want one unreadable contract", text, got)
		}
		if _, err := odcs.Export(odcs.Dataset{Fields: bad}, 1, dataset.NativeType); err == nil {
			t.Errorf("%.40s: Export succeeded", text)
		}
	}
}
