//go:build cluster

package processes

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/runink/runink/tools/e2e/shop"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/wait"
)

// Each release builds a bundle with a Go step in several slices, and stores a schedule of it. Such a bundle has that release's
// engine, and both must run after the node has moved to the current release.
//
//test:covers controlplane/runs controlplane/services/schedules agent/pipeline internal/slicechan internal/migrate
func TestSchedulesAndGoStepsOfReleases(t *testing.T) {
	current, err := Build(t.Context(), "", false)
	noError(t, err)
	for _, commit := range released.SinceJobs() {
		t.Run(commit, func(t *testing.T) {
			ctx, c := t.Context(), startOneNode(t, commit, t.TempDir())
			u := shop.NewWithoutBundle(t, c.CLI, "../shop/orders")
			original, err := os.ReadFile(filepath.Join(u.Dir, "orders.dsl"))
			noError(t, err)
			inSlices := strings.NewReplacer(
				`@herd("shop")`, `@herd("shop") @schedule("* * * * *")`,
				`name="shops") @affinity(colocate_with="step:checked")`, `name="shops") @requires(memory="96Mi")`,
			)
			file := writePipeline(t, u, "orders", inSlices.Replace(string(original)))
			u.Bundle = filepath.Join(u.Dir, "orders.bundle")
			u.MustExec("build", file, "--out", u.Bundle)
			u.MustExec("schedule", "add", file)
			u.MustExec("schedule", "pause", "orders", "--herd", "shop")

			n := c.Nodes[0]
			n.Program, u.CLI.Bin = current, string(current)
			noError(t, n.Shutdown(), n.Boot(ctx), c.Ready(ctx))
			lastRun := func() string {
				found := regexp.MustCompile(`"last_run":\s*"(\w+)"`).FindStringSubmatch(u.MustExec("schedule", "list", "--herd", "shop", "-o", "json"))
				return append(found, "", "")[1]
			}
			earlier := lastRun()
			u.MustExec("schedule", "resume", "orders", "--herd", "shop")
			id, err := u.Run(ctx)
			noError(t, err)
			noError(t, u.CheckOutput(ctx, id))
			wait.For(ctx, t, "a scheduled run", func() error {
				if id = lastRun(); id == earlier {
					return fmt.Errorf("the last run is still %q", id)
				}
				return nil
			})
			u.MustExec("watch", id)
			noError(t, u.CheckOutput(ctx, id))
		})
	}
}
