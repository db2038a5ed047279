package migrate_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/migrate"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

// storedPlans holds pipelines, and the plans that releases wrote for them as COMMIT-PIPELINE.json.
const storedPlans = "testdata/plans"

func readStoredPlan(t *testing.T, file string) *plan.Plan {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return decodePlan(t, text)
}

func decodePlan(t *testing.T, text []byte) *plan.Plan {
	t.Helper()
	p := &plan.Plan{}
	if err := json.Unmarshal(text, p); err != nil {
		t.Fatal(err)
	}
	if err := p.Validate(); err != nil {
		t.Fatal(err)
	}
	p.Index()
	return p
}

func TestStoredPlansRun(t *testing.T) {
	files, err := filepath.Glob(storedPlans + "/*.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no plans: %v", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			converted, err := migrate.Plan(readStoredPlan(t, file))
			if err != nil {
				t.Fatal(err)
			}
			text, err := json.Marshal(converted) // as the agent hands it to the engine
			if err != nil {
				t.Fatal(err)
			}
			dir := t.TempDir()
			if err := os.CopyFS(dir, os.DirFS(storedPlans)); err != nil {
				t.Fatal(err)
			}
			if _, err := local.Run(t.Context(), decodePlan(t, text), dir, nil, stock.Program(), local.Options{}); err != nil {
				t.Fatal(err)
			}
			got, gotErr := os.ReadFile(filepath.Join(dir, "out.csv"))
			want, wantErr := os.ReadFile(filepath.Join(dir, "want.csv"))
			if err := errors.Join(gotErr, wantErr); err != nil || string(got) != string(want) {
				t.Errorf("the output is %q, %v; want %q", got, err, want)
			}
		})
	}
}

// The control plane scales the stored plan, and the engine scales the converted one. Both must connect the same slices.
func TestScaledStreamKeepsItsPairs(t *testing.T) {
	stored := readStoredPlan(t, "testdata/scaled/aeef829d-stream.json")
	converted, err := migrate.Plan(stored)
	if err != nil {
		t.Fatal(err)
	}
	for n := int32(2); n <= 4; n++ {
		copies := map[string]int32{"count": n}
		scaled := converted.Scaled(copies)
		var got []plan.Edge
		for i := range scaled.Edges {
			for c := range scaled.Channels(&scaled.Edges[i]) {
				c.ID = len(got)
				got = append(got, c)
			}
		}
		if want := stored.Scaled(copies).Edges; !slices.Equal(got, want) {
			t.Errorf("with %d copies, the channels are %v, want %v", n, got, want)
		}
	}
}

func TestEngineRefusesPairsOfCopies(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(storedPlans)); err != nil {
		t.Fatal(err)
	}
	p := readStoredPlan(t, storedPlans+"/aeef829d-copies.json")
	if _, err := local.Run(t.Context(), p, dir, nil, stock.Program(), local.Options{}); !errors.Is(err, errs.Invalid) {
		t.Errorf("got %v, want Invalid", err)
	}
}

func TestPlanWithAMissingPair(t *testing.T) {
	p := readStoredPlan(t, storedPlans+"/aeef829d-copies.json")
	i := slices.IndexFunc(p.Edges, func(e plan.Edge) bool { return e.IsExtraCopy() })
	p.Edges = slices.Delete(p.Edges, i, i+1)
	if _, err := migrate.Plan(p); !errors.Is(err, errs.Invalid) || errs.HintOf(err) == "" {
		t.Errorf("got %v, want Invalid with a hint", err)
	}
}

func TestLinks(t *testing.T) {
	pairwise := &apiv1.SliceAssignment{Edges: []*apiv1.EdgeEnd{
		{Id: 1, PeerSlice: "read"},
		{Id: 2, PeerSlice: "sum", Out: true},
		{Id: 4, PeerSlice: "sum", Out: true},
		{Id: 5, PeerSlice: "read", Out: true}, // dead letters
	}}
	linked := migrate.Links(pairwise)
	var got []string
	for _, e := range linked.Edges {
		got = append(got, fmt.Sprint(e.Id, e.Out, e.PeerMembers))
	}
	if want := []string{"1 false [read]", "2 true [sum]"}; !slices.Equal(got, want) {
		t.Errorf("the links are %q, want %q", got, want)
	}
	if !migrate.IsPairwise(pairwise) || migrate.IsPairwise(linked) || migrate.IsPairwise(&apiv1.SliceAssignment{}) {
		t.Error("only the original assignment should be pairwise")
	}
}
