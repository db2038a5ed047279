//go:build cluster

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/duckdb"
	"github.com/runink/runink/tools/e2e/topology"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/wait"
)

// wideningPipeline makes each row about 10 kB long.
const wideningPipeline = `@language("0.5")
@herd("wide")
Feature: Widen

  Scenario: Notes
    @source("s3://lake/in/*.csv", name=notes, endpoint="ENDPOINT", on_error=fail) @contract("note.odcs.yaml") @secret("lake", as="auth")

    @step("sql", on_error=fail)
    When each note is repeated
      """
      SELECT *, repeat(note, 1000) AS wide FROM notes
      """

    @sink("s3://lake/out/part-{#}.csv", endpoint="ENDPOINT", on_error=fail) @secret("lake", as="auth")
`

// noteContract keeps the compiler from sampling the source, whose endpoint only the guests can resolve.
const noteContract = `apiVersion: v3.1.0
kind: DataContract
schema:
  - name: Note
    properties:
      - {name: id, logicalType: integer, required: true}
      - {name: note, logicalType: string, required: true}
`

// A pipeline without annotations for placement writes more to S3 than a node's disk holds. The node of its coordinator
// loses power halfway.
//
//test:covers pipeline/tasks pipeline/runtime connectors/s3 controlplane/runs/lifecycle
func TestOutputLargerThanAnyDisk(t *testing.T) {
	c := shared.Cluster(t)
	ctx := topology.Context(t, c, 30*time.Minute)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, dir := servers.StartS3(t), t.TempDir()
	store.Bucket(t, "lake")
	must(os.Mkdir(store.File("s3://lake/in"), 0o755))
	const files, rowsPerFile = 48, 4600
	for file := range files {
		text := []byte("id,note\n")
		for i := range rowsPerFile {
			text = fmt.Appendf(text, "%d,note%06[1]d\n", file*rowsPerFile+i)
		}
		must(os.WriteFile(store.File(fmt.Sprintf("s3://lake/in/%02d.csv", file)), text, 0o644))
	}
	address, err := c.Expose(strings.TrimPrefix(store.Endpoint, "http://"))
	must(err)
	keys, pipeline, secret := filepath.Join(dir, "keys"), filepath.Join(dir, "widen.dsl"), store.Key+":"+store.Secret
	must(os.WriteFile(filepath.Join(dir, "note.odcs.yaml"), []byte(noteContract), 0o600))
	must(os.WriteFile(keys, []byte(secret), 0o600))
	must(os.WriteFile(pipeline, []byte(strings.ReplaceAll(wideningPipeline, "ENDPOINT", "http://"+address)), 0o600))
	cli := &operator.CLI{Bin: c.CLI.Bin, Config: c.CLI.Config}
	var id string
	for _, args := range [][]string{
		{"herd", "put", "wide"},
		{"herd", "egress", "allow", "wide", address},
		{"secret", "put", "--herd", "wide", "--file", keys, "lake"},
		{"run", pipeline, "--task-size", "64Ki"},
	} {
		id, err = cli.Run(ctx, args...)
		must(err)
	}
	id = strings.TrimSpace(id)

	var run v1.Run
	await := func(what string, ok func() bool) {
		t.Helper()
		wait.For(ctx, t, what, func() error {
			text, err := cli.Run(ctx, "ps", id, "-o", "json")
			if err != nil {
				return err
			}
			if err := protojson.Unmarshal([]byte(text), &run); err != nil || ok() {
				return err
			}
			if run.Ended != nil {
				t.Fatalf("waiting for %s: the run has %s: %s", what, run.State, run.Reason)
			}
			return fmt.Errorf("its stages are %v", run.GetScaling().GetStages())
		})
	}
	await("half of the tasks", func() bool {
		return slices.ContainsFunc(run.GetScaling().GetStages(), func(s *v1.Stage) bool { return 2*s.Saved >= s.Tasks })
	})
	all := run.Regions[0].Slices
	victim := all[slices.IndexFunc(all, func(s *v1.RunSlice) bool { return s.Role == "coordinator" })].Node
	must(c.PowerCut(victim))
	must(c.PowerOn(ctx, victim))
	await("success", func() bool { return run.State == "succeeded" })
	if stage := run.Scaling.Stages[0]; 2*stage.Adopted < stage.Tasks || run.Outputs[0].Bytes <= vm.DiskBytes {
		t.Errorf("%d of %d tasks were adopted, and the output has %d bytes", stage.Adopted, stage.Tasks, run.Outputs[0].Bytes)
	}

	reader, err := duckdb.Start(ctx, root, dir, 2)
	must(err)
	got, err := reader.Query("SELECT concat_ws(' ', count(*), count(DISTINCT id), count(*) FILTER (wide = repeat(note, 1000))) FROM " + duckdb.Quote(store.File("s3://lake/out/*.csv")))
	must(err)
	must(reader.Close())
	if want := fmt.Sprintf("%d %[1]d %[1]d", files*rowsPerFile); *got.Rows[0][0] != want {
		t.Errorf("the rows, distinct rows and right rows are %s, want %s", *got.Rows[0][0], want)
	}
}
