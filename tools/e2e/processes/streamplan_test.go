//go:build cluster

package processes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/migrate"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

const oldTotals = `@language("0.4")
@checkpoint(every=1h)
Scenario: Shop

@source("push://orders", follow=true, columns=["id=int64"], on_error=fail)

@step("sql", name=totals, on_error=fail)
"""
SELECT id > 0 AS positive, sum(id) AS total FROM orders GROUP BY 1
"""

@sink("file://out.csv", name="out", on_error=fail)
`

// A stream that release 0.5 stopped resumes from a source that no longer compiles. If its last run was deleted before the
// upgrade, it adopts its plan first.
//
//test:covers cmd/runink/run_resume.go cmd/runink/run_checkpoints.go controlplane/runs/lifecycle/streamplan.go controlplane/services/streams internal/migrate
func TestStoppedStreamResumesAfterUpgrade(t *testing.T) {
	oldProgram, oldErr := Build(t.Context(), "98e721e7", false)
	newProgram, newErr := Build(t.Context(), "", false)
	if err := errors.Join(oldErr, newErr); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", os.Getenv("PATH")+string(filepath.ListSeparator)+filepath.Dir(string(newProgram))) // for the connector
	for _, hasExpired := range []bool{false, true} {
		t.Run(fmt.Sprint("expired=", hasExpired), func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
			defer cancel()
			c := testcluster.Start(t, namespaces.New, namespaces.Config{Dir: t.TempDir(), Program: oldProgram, Nodes: 1})
			u, node, oldCLI := &warehouseUser{t: t, dir: t.TempDir(), c: c}, c.Nodes[0], c.CLI
			u.mustRun("herd", "put", "sales")
			file, client := u.write("shop.dsl", oldTotals), u.newReader("runner", node)
			addRow := func(row int, wantTotal string, flags ...string) (run string) {
				run = strings.TrimSpace(u.mustRun(append([]string{"run", "--herd", "sales", file}, flags...)...))
				wait.For(ctx, t, "the row is confirmed", func() error { return client.push(ctx, row) })
				u.mustRun("stop", run)
				if got := u.mustRun("artifact", "get", run+"/out"); !strings.Contains(got, "true,"+wantTotal+",insert") {
					t.Fatalf("got %q, want the total %s", got, wantTotal)
				}
				return run
			}
			deleteRun := func(run string) {
				wait.For(ctx, t, "the run is deleted", func() error {
					_, err := c.Run(ctx, "delete", run)
					return err
				})
			}
			if run := addRow(1, "1"); hasExpired {
				deleteRun(run)
			}

			node.Program, c.CLI = newProgram, &operator.CLI{Bin: string(newProgram), Config: oldCLI.Config}
			if err := errors.Join(node.Shutdown(), node.Boot(ctx), c.Ready(ctx)); err != nil {
				t.Fatal(err)
			}
			wait.For(ctx, t, "the state version rises", func() error {
				var status struct {
					StateVersion uint16 `json:"state_version"`
				}
				if err := c.CLI.JSON(ctx, &status, "cluster", "status"); err != nil || status.StateVersion == barn.StateVersion {
					return err
				}
				return fmt.Errorf("it is %d", status.StateVersion)
			})
			var adoption []string
			if hasExpired {
				_, refusal := c.Run(ctx, "run", "--herd", "sales", file)
				_, command, _ := strings.Cut(fmt.Sprint(refusal), "    "+migrate.OldProgram)
				command, _, _ = strings.Cut(command, ">")
				oldPlan, err := oldCLI.Run(ctx, strings.Fields(strings.ReplaceAll(command, "'", ""))...)
				if err != nil || command == "" {
					t.Fatalf("the steps of %v failed: %v", refusal, err)
				}
				adoption = []string{"--" + migrate.AdoptFlag, u.write("shop.plan.json", oldPlan)}
			}
			deleteRun(addRow(10, "11", adoption...))
			addRow(100, "111")
		})
	}
}
