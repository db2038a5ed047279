//go:build cluster

package processes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// All slices run on one node, because edges between nodes need WireGuard in the kernel.
//
//test:covers agent controlplane/runs pipeline/engine pipeline/runtime
func TestParallelStepsInACluster(t *testing.T) {
	ctx := t.Context()
	program, err := Build(ctx, "", false)
	if err != nil {
		t.Fatal(err)
	}
	c := testcluster.Start(t, namespaces.New, namespaces.Config{Dir: t.TempDir(), Program: program, Nodes: 3})
	u := &warehouseUser{t: t, c: c, dir: t.TempDir()}
	u.mustRun("herd", "put", "sales")
	u.mustRun("node", "label", "n2", "shuffle=here")

	const shops, rowsPerShop = 1000, 300
	var sales, cities, want strings.Builder
	for i := range shops * rowsPerShop {
		fmt.Fprintf(&sales, `{"shop":%d,"n":%d}`+"\n", i%shops, i)
	}
	for shop := 1; shop < shops; shop++ { // The first shop has no city.
		fmt.Fprintf(&cities, `{"id":%d,"city":"c%d"}`+"\n", shop, shop%7)
		fmt.Fprintf(&want, `{"shop":%d,"rows":%d,"last":%d,"city":"c%d"}`+"\n", shop, rowsPerShop, shops*(rowsPerShop-1)+shop, shop%7)
	}
	u.write("sales.jsonl", sales.String())
	u.write("cities.jsonl", cities.String())
	id, run := u.runToEnd(u.write("shops.dsl", `@affinity(label="shuffle=here")
Feature: Shops
Scenario: Shops

@source("file://cities.jsonl", on_error=fail)

@source("file://sales.jsonl", on_error=fail) @parallel(2)

@step("aggregate", from="sales", key=[shop], rows="count()", last="last(n)") @parallel(3)

@step("join", with="cities", on="shop=id") @parallel(3)

@step("sort", by=[shop]) @parallel(3)

@sink("file://shops.jsonl", on_error=fail)

@dlq("file://bad.jsonl")
`+copiesOf("cities")))
	if run.State != "succeeded" || len(run.Regions) != 1 || len(run.Regions[0].Slices) != 1 {
		t.Fatalf("want a successful run with one process, got:\n%s", u.describeRun(id))
	}
	if got := u.mustRun("artifact", "get", id+"/shops"); got != want.String() {
		t.Errorf("the output (%d bytes) differs from the expected output (%d bytes)\n%s", len(got), want.Len(), u.describeRun(id))
	}
	if got := u.mustRun("artifact", "get", id+"/bad"); strings.Count(got, `"kind":"unmatched"`) != 1 {
		t.Errorf("dead letters = %s, want exactly one unmatched row", got)
	}
}
