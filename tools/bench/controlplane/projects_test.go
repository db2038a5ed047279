package controlplane

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/tools/bench/devcluster"
	"github.com/runink/runink/tools/bench/gobench"
	"github.com/runink/runink/tools/bench/measure"
)

// BenchmarkProjects measures the CPU time of `runink plan`, in the client and the server, for two sizes of an applied project.
func BenchmarkProjects(b *testing.B) {
	ctx, settings := gobench.Setup(b)
	c, err := devcluster.StartServer(ctx, settings)
	gobench.Must(b, err)
	b.Cleanup(func() { gobench.Must(b, c.Stop()) })
	small := measure.Pick(settings, 100, 5)
	plans := map[int]func(*testing.B) float64{}
	for _, n := range []int{small, 10 * small} {
		plans[n] = applyAndEdit(ctx, b, c, settings.Dir, n)
		gobench.Median(b, fmt.Sprint("plan/", n), "s", plans[n])
	}
	gobench.Median(b, "plan/growth", "times", func(b *testing.B) float64 { return plans[10*small](b) / plans[small](b) })
}

// applyAndEdit applies a project of n pipelines to a herd of its own, and then edits every tenth. It returns a function that
// measures a plan.
func applyAndEdit(ctx context.Context, b *testing.B, c *devcluster.Cluster, parent string, n int) func(*testing.B) float64 {
	herd := fmt.Sprint("project-", n)
	dir := filepath.Join(parent, herd)
	writeProject(b, dir, herd, n, 0)
	for _, args := range [][]string{{"herd", "put", herd}, {"apply", dir}} {
		_, err := c.CLI.Run(ctx, args...)
		gobench.Must(b, err)
	}
	writeProject(b, dir, herd, n, 1)
	serverCPU := func(b *testing.B) float64 {
		usage, err := measure.TreeCPU("/proc", c.Cmd.Process.Pid)
		gobench.Must(b, err)
		return usage.Total
	}
	return func(b *testing.B) float64 {
		before := serverCPU(b)
		client, err := measure.RunCommand(ctx, dir, []string{"RUNINK_CONFIG=" + c.CLI.Config}, c.CLI.Bin, "plan", ".")
		gobench.Must(b, err)
		if want := fmt.Sprintf("; %d change", (n+9)/10); !strings.Contains(client.Stdout, want) {
			b.Fatalf("plan printed %s, want %q", client.Stdout, want)
		}
		return client.CPU.Seconds() + serverCPU(b) - before
	}
}

// writeProject writes pipelines that each join and aggregate the tables of two earlier ones.
func writeProject(b *testing.B, dir, herd string, n, edit int) {
	files := map[string]string{"runink.yaml": "name: bench\ntargets: {only: {herd: " + herd + "}}\n"}
	random := rand.New(rand.NewPCG(1, 0))
	for i := range n {
		schedule, query := "", "SELECT i AS id, i * 1.5::DOUBLE AS amount, 'x' || i AS label, %d AS step FROM range(100) t(i)"
		if i > 0 {
			left, right := random.IntN(i), random.IntN(i)
			schedule = fmt.Sprintf("@schedule(on=[t%d, t%d])", left, right)
			query = fmt.Sprintf("SELECT a.id, sum(a.amount + b.amount) AS amount, max(b.label) AS label, %%d AS step FROM t%d a JOIN t%d b USING (id) GROUP BY a.id", left, right)
		}
		step := 0
		if i%10 == 0 {
			step = edit
		}
		files[fmt.Sprintf("d%d/p%d.dsl", i/50, i)] = fmt.Sprintf("%s\nScenario: Table\n\n@step(\"sql\", on_error=fail)\n\"\"\"\n%s\n\"\"\"\n\n@sink(\"table://t%d\", on_error=fail)\n",
			schedule, fmt.Sprintf(query, step), i)
	}
	for name, text := range files {
		path := filepath.Join(dir, name)
		gobench.Must(b, os.MkdirAll(filepath.Dir(path), 0o755))
		gobench.Must(b, os.WriteFile(path, []byte(text), 0o644))
	}
}
