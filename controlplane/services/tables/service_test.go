package tables_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func TestVersions(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	first := s.replace("t", "a\n")
	s.append("t", "b\n")
	s.append("t", "")
	s.replace("t", "d\n")
	if _, err := s.Runs().Delete(s.Context(), &v1.DeleteRunRequest{Id: first.Id}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.tables().Restore(s.Context(), &v1.RestoreTableRequest{Herd: herd, Name: "PUBLIC.T", Version: 2}); err != nil {
		t.Fatal(err)
	}
	s.append("t", "a\n")
	s.expect("t", 0, "a\nb\na\n")
	s.expect("t", 3, "d\n")
	var history []string
	for _, v := range s.history("t") {
		history = append(history, fmt.Sprint(v.Version, v.Operation, v.Restored, ":", v.Rows))
	}
	if got, want := fmt.Sprint(history), "[5append0:3 4restore2:2 3replace0:1 2append0:2 1replace0:1]"; got != want {
		t.Errorf("history = %s, want %s", got, want)
	}
	old, err := s.tables().Get(s.Context(), &v1.GetTableRequest{Herd: herd, Name: "t", Version: 2})
	if err != nil || old.Rows != 2 || old.Files != 2 || old.Columns[0].Type != "string" {
		t.Errorf("Get = %v, %v; want two rows in two files", old, err)
	}
	expectError(t, inprocess.ErrOf(s.tables().Restore(s.Context(), &v1.RestoreTableRequest{Herd: herd, Name: "t", Version: 6})), "versions 1 to 5")
	expectError(t, inprocess.ErrOf(s.tables().Get(s.Context(), &v1.GetTableRequest{Herd: herd, Name: "a/b"})), "invalid table name")
	expectError(t, inprocess.ErrOf(s.Runs().Submit(s.Context(), s.Request(pipeline{Reads: []string{"t"}, Version: 9}.Plan()))), "no version 9")
	expectError(t, inprocess.ErrOf(v1.NewHerdServiceClient(s.Operator()).Delete(s.Context(), &v1.DeleteHerdRequest{Name: herd})), "it has the table t")
}

func TestCommitAdvancesAllTablesOrNone(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	s.run(pipeline{Text: "1\n", Writes: []string{"t", "u"}})
	both := pipeline{Text: "2\n", Writes: []string{"t", "u"}, Appends: true}
	release := s.hold(both.Text)
	late := s.Submit(both.Plan())
	s.run(pipeline{Text: "3\n", Writes: []string{"u"}, Column: plan.Field{Name: "a", Type: "int64"}})
	release()
	const mismatch = `column "a" has type int64 in the table, but string in the rows`
	s.expectEnd(late.Id, "failed", mismatch)
	s.expect("t", 0, "1\n")
	expectError(t, inprocess.ErrOf(s.Runs().Submit(s.Context(), s.Request(both.Plan()))), mismatch)
}

func TestConcurrentWritesLoseNoRows(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	s.replace("t", "a\n")
	releaseAppend, releaseRewrite := s.hold("c\n"), s.hold("x\n")
	appending := s.Submit(pipeline{Text: "c\n", Writes: []string{"t"}, Appends: true}.Plan())
	rewriting := s.Submit(pipeline{Text: "x\n", Reads: []string{"t"}, Writes: []string{"t"}}.Plan())
	s.append("t", "b\n")
	releaseAppend()
	s.WaitSucceeded(appending.Id)
	releaseRewrite()
	s.expectEnd(rewriting.Id, "failed", "has read version 1, but the table is now at version 3")
	s.run(pipeline{Text: "y\n", Reads: []string{"t"}, Writes: []string{"t"}})
	s.expect("t", 0, "y\na\nb\nc\n")
}

func TestRunReadsOneVersion(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	drop := func() error {
		return inprocess.ErrOf(s.tables().Drop(s.Context(), &v1.DropTableRequest{Herd: herd, Name: "t"}))
	}
	s.replace("t", "old\n")
	release := s.hold("-")
	reader := s.Submit(pipeline{Text: "-", Reads: []string{"t"}}.Plan())
	s.replace("t", "new\n")
	expectError(t, drop(), "run "+reader.Id+" is reading")
	release()
	if got := s.outputOf(s.WaitSucceeded(reader.Id)); got != "-old\n" {
		t.Errorf("the run has read %q, want the version of its submission", got)
	}
	expectError(t, inprocess.ErrOf(s.read(s.Context(), reader.Id, "from-t")), "has no slice")
	if err := drop(); err != nil {
		t.Fatal(err)
	}
	expectError(t, inprocess.ErrOf(s.Runs().Submit(s.Context(), s.Request(pipeline{Reads: []string{"t"}}.Plan()))), "table t not found")
}

func TestVersionIsChosenAfterTheDependencies(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	release := s.hold("a\n")
	writer := s.Submit(pipeline{Text: "a\n", Writes: []string{"t"}}.Plan())
	readAfter := func(table string) string {
		req := s.Request(pipeline{Reads: []string{table}}.Plan())
		req.Terms = &v1.RunTerms{Dependencies: []*v1.JobDependency{{Kind: "afterok", Run: writer.Id}}}
		run, err := s.Runs().Submit(s.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		return run.Id
	}
	reader, stranded := readAfter("t"), readAfter("other")
	release()
	if got := s.outputOf(s.WaitSucceeded(reader)); got != "a\n" {
		t.Errorf("the run has read %q, want the rows of its dependency", got)
	}
	s.expectEnd(stranded, "cancelled", "table other not found")
}

func TestMarksReachLaterTables(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	s.run(pipeline{Name: "load", Text: "ann\n", Writes: []string{"t"}, Column: plan.Field{Name: "a", Type: "string", PII: "email"}})
	s.append("t", "bob\n")
	s.run(pipeline{Name: "first", Reads: []string{"t"}, Writes: []string{"u"}})
	s.run(pipeline{Name: "second", Reads: []string{"u"}, Writes: []string{"v"}, Column: plan.Field{Name: "A_", Type: "string"}})
	for _, name := range []string{"t", "u", "v"} {
		got, err := s.tables().Get(s.Context(), &v1.GetTableRequest{Herd: herd, Name: name})
		if err != nil || got.Columns[0].Pii != "email" {
			t.Errorf("table %s = %v, %v; want the mark email", name, got, err)
		}
	}
}

func TestReaderPrefersTheNodeThatHoldsTheTable(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	s.transform = func(params map[string]string, _ string) (string, bool) {
		return strings.Repeat(params["text"], 16<<20), true
	}
	s.replace("t", "a")
	s.run(pipeline{Reads: []string{"t"}})
	release := s.hold("b") // This run makes w1 the busier node.
	defer release()
	s.WaitRunning(s.Submit(pipeline{Text: "b"}.Plan()).Id)
	idle := s.Worker("w2", inprocess.NewLiveSet())
	idle.Features, idle.Work = s.agent.Features, func(context.Context, *v1.SliceAssignment) inprocess.Exit { return inprocess.Success(nil) }
	idle.Start()
	s.WaitReady("w2")
	nodeOfReader := func() string {
		id := s.Submit(pipeline{Reads: []string{"t"}}.Plan()).Id
		nodeOf := func(r *v1.Run) string { return r.Regions[0].Slices[0].Node }
		return nodeOf(s.AwaitRun(id, "was placed", func(r *v1.Run) bool { return nodeOf(r) != "" }))
	}
	if node := nodeOfReader(); node != "w1" {
		t.Errorf("the second reader ran on %s, want w1", node)
	}
}

func TestLineageNamesTheWritersOfWhatWasRead(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	s.replace("t", "replaced\n")
	first, second := s.replace("t", "a\n"), s.append("t", "b\n")
	s.append("t", "c\n")
	if _, err := s.tables().Restore(s.Context(), &v1.RestoreTableRequest{Herd: herd, Name: "t", Version: 3}); err != nil {
		t.Fatal(err)
	}
	reader := s.run(pipeline{Reads: []string{"t"}})
	s.replace("t", "later\n")
	s.expectUpstream(reader.Id, first.Id, second.Id)
}

func TestTablesCountTowardsTheStorageQuota(t *testing.T) {
	const size = 1 << 20
	s := newSite(inprocess.OneNode(t))
	s.transform = func(params map[string]string, _ string) (string, bool) {
		return strings.Repeat(params["text"], size), true
	}
	s.must(s.Runs().Delete(s.Context(), &v1.DeleteRunRequest{Id: s.replace("t", "a").Id}))
	herds := v1.NewHerdServiceClient(s.Operator())
	if h, err := herds.Get(s.Context(), &v1.GetHerdRequest{Name: herd}); err != nil || h.Stored < size {
		t.Errorf("the herd is %v, %v; want it to store the table's %d bytes", h, err, size)
	}
	s.must(herds.Put(s.Context(), &v1.PutHerdRequest{Herd: &v1.Herd{Name: herd, StoredQuota: size * 3 / 2}}))
	expectError(t, inprocess.ErrOf(inprocess.Upload(s.Context(), s.Operator(), herd, make([]byte, size))), "storage quota")
}
