//go:build cluster

package processes

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// runResult holds the state and the quality results in the output of `ps -o json`.
type runResult struct {
	State, Reason string
	Outputs       []struct{ Block string }
	Regions       []struct {
		Retries int
		Slices  []struct {
			Members []string
			Status  struct {
				Counts map[string]struct{ Out string }
			}
		}
	}
	Quality []struct {
		Name   string
		Passed bool
		Value  *float64
	}
}

// runToEnd runs a pipeline until it either succeeds or fails.
func (u *warehouseUser) runToEnd(pipeline string, flags ...string) (id string, run runResult) {
	u.t.Helper()
	id = strings.TrimSpace(u.mustRun(append([]string{"run", pipeline, "--herd", "sales"}, flags...)...))
	_, failure := u.c.Run(u.t.Context(), "watch", id)
	if err := u.c.CLI.JSON(u.t.Context(), &run, "ps", id); err != nil || (failure != nil) != (run.State == "failed") {
		u.t.Fatalf("watch returned %v and ps returned %v; want watch to fail if and only if the run failed\n%s", failure, err, u.describeRun(id))
	}
	return id, run
}

// copiesOf returns blocks that keep tasks from dividing a pipeline, so that @parallel makes copies of its slices.
func copiesOf(stream string) string {
	return "\n" + `@step("sample", from=` + stream + `, n=1)` + "\n\n" + `@discard("only for its effect on the plan")` + "\n"
}

// checkRuleFailsRun adds a quality rule to the pipeline's parallel source. The run must fail without a retry, and
// report that the given number of rows violate the rule.
func (u *warehouseUser) checkRuleFailsRun(pipeline string, rows float64) {
	text, err := os.ReadFile(pipeline)
	if err != nil {
		u.t.Fatal(err)
	}
	defer u.write(filepath.Base(pipeline), string(text))
	const rules = "\n" + `@quality("expression", holds="amount < 0", name="refunds") @quality("rowCount", mustBeGreaterThan=0)` + "\n"
	id, run := u.runToEnd(u.write(filepath.Base(pipeline), strings.Replace(string(text), "\n", rules, 1)))
	reason := fmt.Sprintf("rule refunds of orders (large.dsl:2:1) measured %v rows, but it must be 0 rows", rows)
	if !strings.Contains(run.Reason, reason) || len(run.Outputs) > 0 || len(run.Quality) != 2 || run.Quality[0].Passed || !run.Quality[1].Passed {
		u.t.Errorf("unexpected result for a run that violates a rule:\n%s", u.describeRun(id))
	}
	for _, r := range run.Regions {
		if r.Retries > 0 {
			u.t.Errorf("the run was retried:\n%s", u.describeRun(id))
		}
	}
}

// checkRowCountChange checks that the rowCountChange rule compares a run with the most recent successful runs.
func (u *warehouseUser) checkRowCountChange() {
	pipeline := u.write("daily.dsl", `@source("file://daily.csv", on_error=fail) @quality("rowCountChange", runs=2, mustBeGreaterThan=-50)

@sink("file://copy.csv")
`)
	for _, day := range []struct {
		rows int
		want string
	}{{10, "succeeded, no value"}, {2, "failed, -80"}, {30, "succeeded, 200"}, {15, "succeeded, -25"}} {
		u.write("daily.csv", "n\n"+strings.Repeat("1\n", day.rows))
		id, run := u.runToEnd(pipeline)
		got := run.State + ", no value"
		if len(run.Quality) == 1 && run.Quality[0].Value != nil {
			got = fmt.Sprint(run.State, ", ", *run.Quality[0].Value)
		}
		if got != day.want {
			u.t.Errorf("run with %d rows: got %s, want %s\n%s", day.rows, got, day.want, u.describeRun(id))
		}
	}
}

// checkRulesAcrossSlices checks that quality rules are evaluated over the rows of all slices. Three slices read one
// file each. No ID is repeated within a file, and each file holds the parents of another file's rows. A slice that
// evaluated only its own rows would therefore measure different values. All slices run on one node, because edges
// between nodes need WireGuard in the kernel.
func (u *warehouseUser) checkRulesAcrossSlices(node string) {
	u.mustRun("node", "label", node, "shares=here")
	const shares, rows = 3, 1000
	if err := os.Mkdir(filepath.Join(u.dir, "shares"), 0o755); err != nil {
		u.t.Fatal(err)
	}
	for share := range shares {
		var text strings.Builder
		text.WriteString("id,parent\n")
		for i := range rows {
			fmt.Fprintf(&text, "%d,%d\n", (share+1)*rows+i, ((share+1)%shares+1)*rows+i) // all files have the same size
		}
		// ID 9000 is in every file, so it counts as two duplicates. Its parent is in no file. Both rules ignore
		// nulls.
		fmt.Fprintf(&text, "9000,9001\n,1000\n%d,\n", 8000+share)
		u.write(fmt.Sprintf("shares/%d.csv", share), text.String())
	}
	id, run := u.runToEnd(u.write("shares.dsl", `@affinity(label="shares=here")
Feature: Shares
Scenario: Shares

@source("file://shares/*.csv", name="orders", on_error=fail) @parallel(3)
@quality("duplicateValues", column=id, name="twice")
@quality("reference", with=parents, on="parent=id", severity=warn, name="orphans")

@sink("file://orders-copy.csv", on_error=fail)

@source("file://shares/*.csv", name="parents", on_error=fail) @parallel(2)
`+copiesOf("parents")))
	var got []string
	for _, q := range run.Quality {
		if q.Value != nil {
			got = append(got, fmt.Sprint(q.Name, " ", *q.Value, " ", q.Passed))
		}
	}
	process := run.Regions[0].Slices[0]
	readers := slices.Contains(process.Members, "orders-3") && process.Status.Counts["orders"].Out == fmt.Sprint(shares*(rows+3))
	if strings.Join(got, ", ") != "twice 2 false, orphans 3 false" || run.State != "failed" || len(run.Outputs) > 0 || !readers {
		u.t.Errorf("got the rule results %q; want a failed run with 2 duplicates and 3 orphans, in which three slices read the orders:\n%s", got, u.describeRun(id))
	}
}
