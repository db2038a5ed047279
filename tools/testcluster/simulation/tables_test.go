package simulation

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/backup"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testcluster/tablemodel"
)

// loadThreeDays applies a project with the tables raw, clean and report, and backfills it.
func (c *cluster) loadThreeDays() (*project, []plan.Period) {
	days := &plan.Partitioning{By: plan.ByDay, Since: "1999-12-29"}
	p := c.newWorkload().newProject(
		tablemodel.Pipeline{Name: "raw", Text: "raw", Writes: []string{"raw"}, Partitioned: days},
		tablemodel.Pipeline{Name: "clean", Text: "clean", Reads: []string{"raw"}, On: []string{"raw"}, Writes: []string{"clean"}, Partitioned: days},
		tablemodel.Pipeline{Name: "report", Text: "report", Reads: []string{"clean"}, On: []string{"clean"}, Writes: []string{"report"}},
	)
	p.loadedUntil = time.Now()
	c.must(p.apply(c.t.Context()))
	loaded := p.endedBy(p.pipelines[0], p.loadedUntil)
	p.reload(0, loaded...)
	return p, loaded
}

// reload gives partitions of table raw a revision, and waits until all tables have it.
func (p *project) reload(revision int, partitions ...plan.Period) {
	for _, period := range partitions {
		p.world.SetRevision("raw", period.Name, revision)
	}
	p.must(p.backfill(p.t.Context(), "raw", partitions, 2))
	p.awaitIdle()
	p.checkRebuild()
}

// outputFiles returns the digests of what the herd's runs have written.
func (c *cluster) outputFiles(ctx context.Context) (digests []string) {
	runs := v1.NewRunServiceClient(c.api)
	list, err := call(ctx, runs.List, &v1.ListRunsRequest{Herd: herd})
	c.must(err)
	for _, listed := range list.Runs {
		run, err := call(ctx, runs.Get, &v1.GetRunRequest{Id: listed.Id})
		c.must(err)
		for _, output := range run.Outputs {
			for _, part := range output.Parts {
				digests = append(digests, part.Digest)
			}
		}
	}
	return digests
}

func TestBackupHasTheTablesAndTheirSchedules(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		ctx := c.t.Context()
		c.start(1, 1)
		defer c.oracle.disrupt()()
		p, days := c.loadThreeDays()
		c.startBackups()
		saved := c.awaitBackup()
		files := c.outputFiles(ctx)
		if len(files) < 2*len(days)+1 {
			t.Errorf("the three tables have only the files %q", files)
		}
		for _, digest := range files {
			c.must(c.checkSavedArtifact(saved, digest))
		}

		p.reload(1, days[1])
		_, err := call(ctx, v1.NewTableServiceClient(c.api).Drop, &v1.DropTableRequest{Herd: herd, Name: "clean"})
		c.must(err)
		c.await("the restore", func(ctx context.Context) error {
			return inprocess.ErrOf(backup.Restore(ctx, c.api, saved.Uri, ""))
		})
		c.awaitHealthy()
		c.world.SetRevision("raw", days[1].Name, 0)
		p.awaitIdle()
		p.checkRebuild()
		p.reload(2, days[1]) // Its runs have the request IDs of those that the restore has taken back.
	})
}

func TestLeaderExpiresOldVersions(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		c.start(1, 1)
		defer c.oracle.disrupt()()
		p, days := c.loadThreeDays()
		p.reload(1, days[0])
		c.switchNodesOffUntil(time.Now().Add(metastore.VersionRetention + time.Hour))
		c.awaitHealthy()
		p.reload(2, days[1])
		expectVersions := func(want string) {
			got := ""
			for _, table := range []string{"raw", "report"} {
				history, err := call(c.t.Context(), v1.NewTableServiceClient(c.api).History, &v1.TableHistoryRequest{Herd: herd, Name: table})
				c.must(err)
				got += fmt.Sprintf("%s %d-%d ", table, history.Versions[len(history.Versions)-1].Version, history.Versions[0].Version)
			}
			if got != want {
				c.violation("the tables have the versions %s, want %s", got, want)
			}
		}
		outage := c.switchOff(c.workers[0])
		time.Sleep(50 * time.Minute)
		expectVersions("raw 1-5 report 1-3 ") // The leader does not trust its clock yet.
		time.Sleep(25 * time.Minute)
		expectVersions("raw 4-5 report 2-3 ")
		_, err := call(c.t.Context(), v1.NewTableServiceClient(c.api).Restore, &v1.RestoreTableRequest{Herd: herd, Name: "raw", Version: 3})
		if !errors.Is(err, errs.Invalid) {
			c.violation("the restore of an expired version returned %v", err)
		}
		outage.run()
		c.awaitHealthy()
		p.checkRebuild()
	})
}
