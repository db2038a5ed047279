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
	Regions       []struct{ Retries int }
	Quality       []struct {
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
