package tables_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

var email = plan.Field{Name: "a", Type: "string", PII: "email"}

// marked returns the tables whose files a viewer would get masked.
func (s *site) marked() (names []string) {
	s.T.Helper()
	all, err := s.tables().List(s.Context(), &v1.ListTablesRequest{Herd: herd})
	for i := 0; err == nil && i < len(all.Tables); i++ {
		var t *v1.ManagedTable
		if t, err = s.tables().Get(s.Context(), &v1.GetTableRequest{Herd: herd, Name: all.Tables[i].Name}); err == nil && t.Columns[0].Pii != "" {
			names = append(names, t.Name)
		}
	}
	if err != nil {
		s.T.Fatal(err)
	}
	return names
}

func (s *site) must(_ any, err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

func (s *site) setTag(table string, edit *v1.CatalogEdit) {
	s.T.Helper()
	s.tagDataset(plan.TableScheme+table, edit)
}

func (s *site) tagDataset(uri string, edit *v1.CatalogEdit) {
	s.T.Helper()
	edit.Column = "a"
	s.must(v1.NewCatalogServiceClient(s.Operator()).Set(s.Context(), &v1.SetCatalogRequest{Name: herd + "/" + uri, Edits: []*v1.CatalogEdit{edit}}))
}

// Tables are copied, appended to, restored and dropped at random, and the runs are deleted. One table, or the file from
// which it was loaded, then gets a mark. That must at once hide every table that has its rows, and none that never had any.
func TestLateMarkReachesEveryCopy(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	for seed := range uint64(12) {
		r, source := rand.New(rand.NewPCG(seed, 0)), fmt.Sprintf("s%d_source", seed)
		load := pipeline{Name: fmt.Sprint("load", seed), Text: "secret\n", File: source + ".jsonl", Writes: []string{source}}
		s.run(load)
		hasRows, hadRows := s.copyAtRandom(r, source)
		load.Column = email
		switch seed % 4 {
		case 0:
			s.run(load)
		case 1:
			s.newProject(load.Name, load).mustApply()
		case 2:
			s.setTag(source, &v1.CatalogEdit{AddTags: []string{"pii"}})
		default:
			s.tagDataset("file://"+load.File, &v1.CatalogEdit{AddTags: []string{"pii"}})
		}
		marked := s.marked()
		for table, has := range hasRows {
			if isMarked := slices.Contains(marked, table); has && !isMarked || isMarked && !hadRows[table] {
				t.Errorf("seed %d: table %s has the rows: %t, and is marked: %t", seed, table, has, isMarked)
			}
		}
	}
}

func (s *site) copyAtRandom(r *rand.Rand, source string) (hasRows, hadRows map[string]bool) {
	tables, versions := []string{source}, map[string][]bool{source: {true}}
	hasRows, hadRows = map[string]bool{source: true}, map[string]bool{source: true}
	for range 12 {
		name := fmt.Sprint(source, r.IntN(5))
		has, exists := hasRows[name]
		switch choice := r.IntN(8); {
		case choice == 0 && exists:
			s.must(s.tables().Drop(s.Context(), &v1.DropTableRequest{Herd: herd, Name: name}))
			tables = slices.DeleteFunc(tables, func(other string) bool { return other == name })
			delete(hasRows, name)
			delete(versions, name)
			continue
		case choice == 1 && exists:
			version := r.IntN(len(versions[name]))
			s.must(s.tables().Restore(s.Context(), &v1.RestoreTableRequest{Herd: herd, Name: name, Version: int32(version + 1)}))
			has = versions[name][version]
		default:
			p := pipeline{Text: "x\n", Writes: []string{name}, Appends: choice%2 == 0}
			if has = has && p.Appends; choice > 3 {
				p.Reads = []string{tables[len(tables)-1-r.IntN(min(len(tables), 2))]}
				has, hadRows[name] = has || hasRows[p.Reads[0]], hadRows[name] || hadRows[p.Reads[0]]
			}
			s.must(s.Runs().Delete(s.Context(), &v1.DeleteRunRequest{Id: s.run(p).Id}))
		}
		if hasRows[name], versions[name] = has, append(versions[name], has); !exists {
			tables = append(tables, name)
		}
	}
	return hasRows, hadRows
}

func TestMarkReachesARunThatHasReadTheTableBefore(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	s.replace("a", "ann\n")
	s.run(pipeline{Reads: []string{"a"}, Writes: []string{"old"}})
	// The catalog soon passes the mark on to everything that comes from in.jsonl, which the marking run reads too.
	s.run(pipeline{Text: "nobody\n", File: "public.jsonl", Writes: []string{"old"}})
	release := s.hold("slow\n")
	copying := s.Submit(pipeline{Text: "slow\n", Reads: []string{"a"}, Writes: []string{"b"}}.Plan())
	s.run(pipeline{Writes: []string{"a"}, Column: email})
	release()
	s.WaitSucceeded(copying.Id)
	if got := strings.Join(s.marked(), " "); got != "a b" {
		t.Errorf("the marked tables are %s, want a and b", got)
	}
	restored, err := s.tables().Restore(s.Context(), &v1.RestoreTableRequest{Herd: herd, Name: "old", Version: 1})
	if err != nil || restored.Columns[0].Pii != "email" {
		t.Errorf("the restored copy is %v, %v; want the mark", restored, err)
	}
}

// Both pipelines read the file in.jsonl.
func TestMarkInAContractReachesTheTablesOfOtherPipelines(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	s.run(pipeline{Name: "first", Writes: []string{"a"}})
	s.run(pipeline{Name: "second", Writes: []string{"b"}})
	s.run(pipeline{Name: "third", Reads: []string{"b"}, Writes: []string{"c"}})
	s.run(pipeline{Name: "first", Writes: []string{"a"}, Column: email})
	s.Eventually("the marks", func() error {
		if got := strings.Join(s.marked(), " "); got != "a b c" {
			return fmt.Errorf("the marked tables are %s", got)
		}
		return nil
	})
}

func TestCatalogAndLineageFollowARestore(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	first := s.run(pipeline{Name: "first", Text: "1\n", Writes: []string{"t"}})
	s.run(pipeline{Name: "second", Text: "2\n", Writes: []string{"t"}, Column: plan.Field{Name: "renamed", Type: "string"}})
	s.must(s.tables().Restore(s.Context(), &v1.RestoreTableRequest{Herd: herd, Name: "t", Version: 1}))
	const name = herd + "/table://t"
	entry, err := v1.NewCatalogServiceClient(s.Operator()).Get(s.Context(), &v1.GetCatalogRequest{Name: name})
	if err != nil || len(entry.Columns) != 1 || entry.Columns[0].Name != "a" {
		t.Errorf("the catalog has %v, %v; want column a", entry, err)
	}
	graph, err := v1.NewGovernanceServiceClient(s.Operator()).Lineage(s.Context(), &v1.LineageRequest{Root: &v1.LineageRequest_Dataset{Dataset: name}, Direction: "up", Depth: 1})
	i := slices.IndexFunc(graph.GetNodes(), func(n *v1.LineageNode) bool { return n.Name == name && n.Run != first.Id })
	if err != nil || len(graph.Nodes) < 2 || i >= 0 {
		t.Errorf("the lineage is %v, %v; want only run %s", graph, err, first.Id)
	}
}

func TestColumnOfAnOldVersionCanBeMarked(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	first := s.run(pipeline{Name: "first", Text: "ann\n", Writes: []string{"t"}})
	s.run(pipeline{Name: "second", Text: "2\n", File: "notes.jsonl", Writes: []string{"t"}, Column: plan.Field{Name: "note", Type: "string"}})
	s.setTag("t", &v1.CatalogEdit{AddTags: []string{"pii"}})
	viewer := s.DialAs(inprocess.Credential{Key: s.CreateKey(herd, "viewer")})
	if seen, err := v1.NewRunServiceClient(viewer).Get(s.Context(), &v1.GetRunRequest{Id: first.Id}); err != nil || seen.Params["text"] != "***" {
		t.Errorf("a viewer gets %v, %v; want masked parameters", seen, err)
	}
	if old, err := s.tables().Get(s.Context(), &v1.GetTableRequest{Herd: herd, Name: "t", Version: 1}); err != nil || old.Columns[0].Pii == "" {
		t.Errorf("version 1 is %v, %v; want the mark", old, err)
	}
	misspelt := &v1.SetCatalogRequest{Name: herd + "/table://t", Edits: []*v1.CatalogEdit{{Column: "b", AddTags: []string{"pii"}}}}
	if _, err := s.Catalog().Set(s.Context(), misspelt); !errors.Is(err, errs.NotFound) {
		t.Errorf("marking a column that no version has: got %v, want NotFound", err)
	}
}

func TestMarksSurviveARestoreOfTheCluster(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	for _, name := range []string{"declared", "plain", "tagged"} {
		s.run(pipeline{Name: name, Text: name + "\n", File: name + ".jsonl", Writes: []string{name}})
	}
	backup := s.Snapshot()
	s.run(pipeline{Name: "declared", Text: "later\n", File: "declared.jsonl", Writes: []string{"declared"}, Column: email})
	s.setTag("tagged", &v1.CatalogEdit{AddTags: []string{"pii"}})
	s.Restore(backup)
	if got := strings.Join(s.marked(), " "); got != "declared tagged" {
		t.Errorf("the marked tables are %q", got)
	}
}

func TestOutputIsPublicUntilItIsMarked(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	id := s.run(pipeline{Name: "tagged", Text: "tagged\n", File: "tagged.jsonl", Writes: []string{"tagged"}}).Id
	isPublic := func() bool {
		run, err := s.Runs().Get(s.Context(), &v1.GetRunRequest{Id: id})
		if err != nil {
			t.Fatal(err)
		}
		return run.Outputs[0].IsPublic
	}
	if !isPublic() {
		t.Error("an output without marks is not public")
	}
	s.setTag("tagged", &v1.CatalogEdit{AddTags: []string{"pii"}})
	if isPublic() {
		t.Error("a marked output is public")
	}
}
