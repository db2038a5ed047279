package codegen_test

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/tools/testenv"
)

const saleContracts = `package contracts

type Sale struct {
	N    int64
	Shop int64
}

type Shop struct {
	ID   int16
	City string
}

type Placed struct {
	N    int64
	City string
}
`

const saleSteps = `package sales

import (
	"errors"

	"example.com/sales/contracts"
)

func Double(s contracts.Sale) (contracts.Sale, error) {
	if s.N%1000 == 0 {
		return s, errors.New("a round number")
	}
	s.N *= 2
	return s, nil
}

func Place(s contracts.Sale, shop contracts.Shop) (contracts.Placed, error) {
	return contracts.Placed{N: s.N, City: shop.City}, nil
}
`

// Tasks cannot divide a pipeline with an unconnected part, so @parallel makes copies of slices.
const salePipeline = `@source("file://shops.jsonl") @contract("contracts.Shop")

@source("file://sales.jsonl") @contract("contracts.Sale")

@step("Double", from="sales") @parallel(3)

@step("Place", with="shops", on="shop=id") @parallel(2)

@sink("file://out/placed.csv")

@dlq("file://out/bad.jsonl")

@source("file://shops.jsonl", name=idle, on_error=fail)

@discard("unconnected", from=idle)
`

//test:covers pipeline/engine pipeline/local pipeline/gostep
func TestGoStepsInSeveralSlices(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	var sales, shops strings.Builder
	want, rejected := []string{"n,city\n"}, 0
	for n := range 20_000 {
		shop := n%500 - 250
		fmt.Fprintf(&sales, `{"n":%d,"shop":%d}`+"\n", n, shop)
		if n%1000 == 0 || shop == 7 {
			rejected++
		} else {
			want = append(want, fmt.Sprintf("%d,c%d\n", 2*n, shop))
		}
		if n < 500 && shop != 7 {
			fmt.Fprintf(&shops, `{"id":%d,"city":"c%[1]d"}`+"\n", shop)
		}
	}
	module := t.TempDir()
	for name, text := range map[string]string{
		"go.mod": "module example.com/sales\n\ngo 1.26\n", "contracts/c.go": saleContracts, "steps.go": saleSteps,
		"sales.jsonl": sales.String(), "shops.jsonl": shops.String(),
	} {
		writeFile(t, module, name, text)
	}
	r, err := compile.Source(t.Context(), module, "sales.dsl", []byte(salePipeline))
	if err != nil || r.Diags.HasErrors() {
		t.Fatal(err, r.Diags.Render())
	}
	p := r.Plans[0]
	if out, err := exec.Command(build(t, p, map[string]string{"example.com/sales": module}), "local", "-dir", module).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	files := readOutputs(t, module)
	got := slices.Sorted(strings.Lines(files["placed.csv"]))
	slices.Sort(want)
	if len(p.Slices) != 8 || !slices.Equal(got, want) {
		t.Errorf("got %d slices and %d rows, want 8 slices and the %d expected rows", len(p.Slices), len(got), len(want))
	}
	if n := strings.Count(files["bad.jsonl"], `"original":"{\"n\":`); n != rejected {
		t.Errorf("%d dead letters include their original record, want %d", n, rejected)
	}
}
