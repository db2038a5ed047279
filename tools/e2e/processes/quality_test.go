//go:build cluster

package processes

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// judged is what `ps -o json` says of a run with quality rules.
type judged struct {
	State, Reason string
	Outputs       []struct{ Block string }
	Regions       []struct {
		Retries int
		Slices  []struct {
			Status struct {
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

// judge runs a pipeline to its end, which may be a failure.
func (u *warehouseUser) judge(pipeline string) (id string, run judged) {
	u.t.Helper()
	id = strings.TrimSpace(u.Type("run", pipeline, "--herd", "sales"))
	_, failure := u.c.CLI.Run(u.t.Context(), "watch", id)
	if err := u.c.CLI.JSON(u.t.Context(), &run, "ps", id); err != nil || (failure != nil) != (run.State == "failed") {
		u.t.Fatalf("%v, %v\n%s", failure, err, u.state(id))
	}
	return id, run
}

// stoppedByARule runs a pipeline with a rule that its source, which several slices read, breaks by having so many rows.
func (u *warehouseUser) stoppedByARule(pipeline string, rows float64) {
	text, err := os.ReadFile(pipeline)
	if err != nil {
		u.t.Fatal(err)
	}
	defer u.write(filepath.Base(pipeline), string(text))
	const rules = "\n" + `@quality("expression", holds="amount < 0", name="refunds") @quality("rowCount", mustBeGreaterThan=0)` + "\n"
	id, run := u.judge(u.write(filepath.Base(pipeline), strings.Replace(string(text), "\n", rules, 1)))
	reason := fmt.Sprintf("rule refunds of orders (large.dsl:2:1) measured %v rows, and it must be 0 rows", rows)
	if !strings.Contains(run.Reason, reason) || len(run.Outputs) > 0 || len(run.Quality) != 2 || run.Quality[0].Passed || !run.Quality[1].Passed {
		u.t.Errorf("a run that breaks a rule:\n%s", u.state(id))
	}
	for _, r := range run.Regions {
		if r.Retries > 0 {
			u.t.Errorf("it was tried again:\n%s", u.state(id))
		}
	}
}

// rowCountChange shows that a run is compared with the last ones that succeeded.
func (u *warehouseUser) rowCountChange() {
	pipeline := u.write("daily.dsl", `@source("file://daily.csv", on_error=fail) @quality("rowCountChange", runs=2, mustBeGreaterThan=-50)

@sink("file://copy.csv")
`)
	for _, day := range []struct {
		rows int
		want string
	}{{10, "succeeded, no value"}, {2, "failed, -80"}, {30, "succeeded, 200"}, {15, "succeeded, -25"}} {
		u.write("daily.csv", "n\n"+strings.Repeat("1\n", day.rows))
		id, run := u.judge(pipeline)
		got := run.State + ", no value"
		if len(run.Quality) == 1 && run.Quality[0].Value != nil {
			got = fmt.Sprint(run.State, ", ", *run.Quality[0].Value)
		}
		if got != day.want {
			u.t.Errorf("%d rows: %s, want %s\n%s", day.rows, got, day.want, u.state(id))
		}
	}
}

// rulesAcrossShares has three slices read one file each. No file has an id twice, and each holds the parents of another
// file's rows, so a slice that judged only its own share would measure other values. All slices run on one
// node, because edges between nodes need WireGuard in the kernel.
func (u *warehouseUser) rulesAcrossShares(node string) {
	u.Type("node", "label", node, "shares=here")
	const shares, rows = 3, 1000
	if err := os.Mkdir(filepath.Join(u.dir, "shares"), 0o755); err != nil {
		u.t.Fatal(err)
	}
	for share := range shares {
		var text strings.Builder
		text.WriteString("id,parent\n")
		for i := range rows {
			fmt.Fprintf(&text, "%d,%d\n", (share+1)*rows+i, ((share+1)%shares+1)*rows+i) // files of one size
		}
		// The id 9000 is in every file, and counts twice. Its parent is in none. Nulls count for neither rule.
		fmt.Fprintf(&text, "9000,9001\n,1000\n%d,\n", 8000+share)
		u.write(fmt.Sprintf("shares/%d.csv", share), text.String())
	}
	id, run := u.judge(u.write("shares.dsl", `@affinity(label="shares=here")
Feature: Shares
Scenario: Shares

@source("file://shares/*.csv", name="orders", on_error=fail) @parallel(3)
@quality("duplicateValues", column=id, name="twice")
@quality("reference", with=parents, on="parent=id", severity=warn, name="orphans")

@sink("file://orders-copy.csv", on_error=fail)

@source("file://shares/*.csv", name="parents", on_error=fail) @parallel(2)
`))
	var got []string
	for _, q := range run.Quality {
		if q.Value != nil {
			got = append(got, fmt.Sprint(q.Name, " ", *q.Value, " ", q.Passed))
		}
	}
	readers := 0
	for _, r := range run.Regions {
		for _, s := range r.Slices {
			if s.Status.Counts["orders"].Out == fmt.Sprint(rows+3) {
				readers++
			}
		}
	}
	if strings.Join(got, ", ") != "twice 2 false, orphans 3 false" || run.State != "failed" || len(run.Outputs) > 0 || readers != shares {
		u.t.Errorf("rules across the shares of slices measure %q, and %d slices read one file:\n%s", got, readers, u.state(id))
	}
}
