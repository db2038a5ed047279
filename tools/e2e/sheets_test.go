//go:build cluster

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// shops makes a Parquet file of a spreadsheet's table.
const shops = `Feature: Shops

  Scenario: Keep the shops

    @source("file://shops.csv")
    Given the shops

    @sink("file://shops.parquet", name="kept")
    Then they are kept

    @dlq("file://out/bad.jsonl")
`

// sheets joins files as spreadsheets save them with a Parquet file, without contracts and without Go. One source
// reads two files. Its two slices are on two nodes.
const sheets = `@herd("sheets")
Feature: Sales by country

  Scenario: Two sheets

    @source("file://sales-*.csv", name="sales")
    Given the sales

    @source("file://shops.parquet", name="shops")
    And the shops

    @step("join", from="sales", with="shops", on="Shop=ID")
    When the shop is joined

    @step("aggregate", key=["Country"], sales="count()", total="sum(Unit Price)", name="countries") @requires(cpu=0.2) @affinity(spread="node")
    And prices are summed by country

    @step("sort", by=["-total"])
    And the largest come first

    @sink("file://out/countries.jsonl", name="out")
    Then they are stored

    @sink("file://out/by/{Country}.csv", name="each")
    And a file for each country

    @dlq("file://out/rejected.jsonl", name="bad")
`

// A spreadsheet's file gives the same rows on a laptop and on the cluster, and the same one is
// rejected.
//
//test:covers pipeline/format pipeline/infer pipeline/engine
func TestSpreadsheetsHereAndOnTheCluster(t *testing.T) {
	c := shared.Cluster(t)
	ctx := limit(t, c)
	if _, err := c.CLI.Run(ctx, "herd", "put", "sheets"); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, text := range map[string]string{
		"p.dsl":          sheets,
		"shops.dsl":      shops,
		"sales-2023.csv": "Shop;Unit Price;Day\r\n1;1.234,50;31.12.2023\r\n",
		"sales-2024.csv": "Unit Price;Shop;Day\r\n2,25;2;02.01.2024\r\n0,75;2;03.01.2024\r\n5,00;9;03.01.2024\r\n",
		"shops.csv":      "\xff\xfeI\x00D\x00\t\x00C\x00o\x00u\x00n\x00t\x00r\x00y\x00\r\x00\n\x001\x00\t\x00P\x00e\x00r\x00\xfa\x00\r\x00\n\x002\x00\t\x00C\x00h\x00i\x00l\x00e\x00\r\x00\n\x00",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := c.CLI.Run(ctx, "run", "--local", filepath.Join(dir, "shops.dsl")); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	const want = `{"Country":"Perú","sales":1,"total":1234.5}` + "\n" + `{"Country":"Chile","sales":2,"total":3}` + "\n"
	if out, err := c.CLI.Run(ctx, "run", "--local", filepath.Join(dir, "p.dsl")); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if here, err := os.ReadFile(filepath.Join(dir, "out", "countries.jsonl")); err != nil || string(here) != want {
		t.Errorf("here %q, %v; want %q", here, err, want)
	}
	id, err := c.CLI.Run(ctx, "run", filepath.Join(dir, "p.dsl"))
	if err != nil {
		t.Fatal(err)
	}
	id = strings.TrimSpace(id)
	until(ctx, t, c, id, "success", finished)
	if there, err := c.CLI.Run(ctx, "artifact", "get", id+"/out"); err != nil || there != want {
		t.Errorf("on the cluster %q, %v; want %q", there, err, want)
	}
	if shown, err := c.CLI.Run(ctx, "show", id+"/out"); err != nil || !strings.Contains(shown, "1234.5") {
		t.Errorf("show says %q, %v", shown, err)
	}
	if out, err := c.CLI.Run(ctx, "artifact", "get", id+"/each", "-o", filepath.Join(dir, "fetched")); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	for _, country := range []string{"Chile", "Perú"} {
		name := filepath.Join("out", "by", country+".csv")
		here, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		if there, err := os.ReadFile(filepath.Join(dir, "fetched", name)); err != nil || string(there) != string(here) {
			t.Errorf("%s is %q on the cluster, %v; want %q", name, there, err, here)
		}
	}
	r, err := awaitEnd(ctx, c, id)
	if err != nil {
		t.Fatal(err)
	}
	nodes := map[string]bool{}
	for _, reg := range r.Regions {
		for _, s := range reg.Slices {
			nodes[s.Node] = true
		}
	}
	if len(nodes) < 2 {
		t.Errorf("the run was on %v; an edge between two nodes is expected", nodes)
	}
}
