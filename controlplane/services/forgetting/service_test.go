package forgetting_test

import (
	"errors"
	"io"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testcluster/residue"
)

const ann = "ann@example.org"

// forgetAnn returns the record, and the places where data remains.
func forgetAnn(c *inprocess.Cluster) (record *v1.Forgetting, remaining string) {
	c.T.Helper()
	call, err := v1.NewForgettingServiceClient(c.Operator()).Forget(c.Context(), &v1.ForgetRequest{Herd: "analytics", Values: []string{ann}})
	for err == nil {
		var m *v1.ForgetResponse
		if m, err = call.Recv(); m.GetRemains() != "" {
			remaining += m.Run + m.Place + ";"
		} else if m.GetRecord() != nil {
			record = m.Record
		}
	}
	if !errors.Is(err, io.EOF) {
		c.T.Fatal(err)
	}
	return record, remaining
}

// submit starts a run that has text both as a parameter and in its code.
func submit(c *inprocess.Cluster, text string) string {
	c.T.Helper()
	p := inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})
	p.Params = []plan.Param{{Name: "who", Type: "string", Required: true}}
	p.Blocks[0].SetQueryText("SELECT '" + text + "'")
	req := c.Request(p)
	req.Params = map[string]string{"who": text}
	run, err := c.Runs().Submit(c.Context(), req)
	if err != nil {
		c.T.Fatal(err)
	}
	return run.Id
}

func filesWithAnn(c *inprocess.Cluster) (paths []string) {
	c.T.Helper()
	for _, n := range c.Nodes {
		found, err := residue.Find(n.Dir, ann)
		if err != nil {
			c.T.Fatal(err)
		}
		paths = append(paths, found...)
	}
	return paths
}

func TestEveryControlNodeIsPurged(t *testing.T) {
	t.Parallel()
	c := inprocess.ThreeNodes(t)
	c.Worker("w1", inprocess.NewLiveSet()).Start()
	id := submit(c, ann)
	c.WaitSucceeded(id)
	backup := c.Snapshot()
	if len(filesWithAnn(c)) == 0 {
		t.Fatal("no file has the value before the erasure")
	}

	down := c.Follower()
	down.Stop(t)
	if record, remaining := forgetAnn(c); record.State != "incomplete" || !strings.Contains(remaining, "control node "+down.Name) {
		t.Errorf("with a control node down, the record is %v, and data remains in %q", record, remaining)
	}
	c.StartNode(down)
	c.Eventually("a complete erasure", func() error {
		if record, remaining := forgetAnn(c); record.State != "complete" {
			return errors.New("data remains in " + remaining)
		}
		return nil
	})
	if paths := filesWithAnn(c); len(paths) > 0 {
		t.Errorf("after the erasure, the value is in %q", paths)
	}
	run := c.WaitSucceeded(id)
	_, err := c.Runs().Submit(c.Context(), &v1.SubmitRunRequest{Herd: "analytics", BundleDigest: run.BundleDigest, Params: run.Params})
	if run.Params["who"] != "[erased]" || !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "runink forget") {
		t.Errorf("the run has the parameters %v, and submitting it again gives %v", run.Params, err)
	}

	c.Restore(backup) // The leader repeats the erasures without any further call.
	c.Eventually("the repeated erasures", func() error {
		list, err := v1.NewForgettingServiceClient(c.Operator()).List(c.Context(), &v1.ListForgettingsRequest{})
		if err == nil && (len(list.Forgettings) < 2 || list.Forgettings[0].State != "complete") {
			return errors.New(list.String())
		}
		return err
	})
	if paths := filesWithAnn(c); len(paths) > 0 {
		t.Errorf("after the restore, the value is in %q", paths)
	}
}

func TestOnlyAffectedRunsAndUnreachableNodesLeaveAnErasureIncomplete(t *testing.T) {
	t.Parallel()
	c := inprocess.OneNode(t)
	w := c.Worker("w1", inprocess.NewLiveSet())
	release := make(chan struct{})
	w.Work = inprocess.BlockUntil(release, inprocess.Success(nil))
	w.Start()
	c.WaitRunning(submit(c, "bob@example.org"))
	if record, remaining := forgetAnn(c); record.State != "complete" {
		t.Errorf("beside an unrelated run, data remains in %q", remaining)
	}
	affected := submit(c, ann)
	if record, remaining := forgetAnn(c); record.State != "incomplete" || remaining != affected+";" {
		t.Errorf("beside a run with the value, the record is %v, and data remains in %q", record, remaining)
	}
	close(release)
	c.WaitSucceeded(affected)
	w.Stop()
	if record, remaining := forgetAnn(c); record.State != "incomplete" || remaining != "node w1;" {
		t.Errorf("without the worker, the record is %v, and data remains in %q", record, remaining)
	}
}
