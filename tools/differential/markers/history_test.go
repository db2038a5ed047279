package markers

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

const (
	eventsPerHistory = 7
	secretPath       = "db/pw"
	peopleFile       = "file://people.jsonl"
	peopleTable      = "people"
)

// personalColumns are the columns that every history marks, sooner or later.
func personalColumns() []string { return []string{"email", "salary", "badge", "friends"} }

// Where a history puts its marks.
const (
	inContract = iota
	onFile
	onTable
	placesOfMarks
)

// history is what happens in one herd.
type history struct {
	*site
	ctx    context.Context
	seed   uint64
	random *rand.Rand
	herd   string
	dir    string
	events []string // for the report of a failure

	// The markers. twin only arises from a join on the column badge.
	secret, email, salary, friend, twin string
	digests                             []string // of the blobs that hold a marker

	placeOfMarks int
	isMarked     bool
	people       []version // those that hold the rows of peopleFile
	hasNumbers   bool
	snapshot     func() // restores the cluster, if there is a backup
	revoked      []*caller

	runs, datasets, names []string // what the calls ask for; names are those of tables and pipelines
}

// version is a version of a table.
type version struct {
	table    string
	number   int
	isLatest bool
}

func (s *site) newHistory(seed uint64) *history {
	h := &history{site: s, ctx: s.T.Context(), seed: seed, random: rand.New(rand.NewPCG(seed, 0)), herd: fmt.Sprint("h", seed), dir: s.T.TempDir()}
	h.secret, h.friend = fmt.Sprintf("pw%x", h.random.Uint64()), fmt.Sprintf("friend%x", h.random.Uint64())
	h.email, h.salary = fmt.Sprintf("ann%x", h.random.Uint64()), fmt.Sprint(1e11+h.random.Int64N(9e11))
	h.twin, h.placeOfMarks = "twin-7", int(seed%placesOfMarks)
	return h
}

func (h *history) must(err error) {
	h.T.Helper()
	if err != nil {
		h.T.Fatalf("%s: %v", h, err)
	}
}

func (h *history) String() string {
	return fmt.Sprintf("seed %d, after\n  %s\n", h.seed, strings.Join(h.events, "\n  "))
}

func (h *history) record(format string, args ...any) {
	h.events = append(h.events, fmt.Sprintf(format, args...))
}

func pick[T any](h *history, choices ...T) T { return choices[h.random.IntN(len(choices))] }

func (h *history) play() {
	h.PutHerd(h.herd, nil)
	_, err := v1.NewSecretServiceClient(h.operator).Put(h.ctx, &v1.PutSecretRequest{Herd: h.herd, Path: secretPath, Value: []byte(h.secret)})
	h.must(err)
	h.worker.setPrinted(h.email)
	h.load()
	for range eventsPerHistory {
		pick(h, h.query, h.query, h.query, h.join, h.filter, h.filter, h.copyTable, h.replaceTable, h.restoreTable,
			h.annotate, h.deleteRun, h.mark, h.mark, h.backUpOrRestore, h.revoke)()
	}
	h.mark()
	if h.snapshot != nil {
		h.backUpOrRestore()
	}
}

func (h *history) mark() {
	if h.isMarked {
		return
	}
	dataset := peopleFile
	if h.placeOfMarks == onTable {
		dataset = plan.TableScheme + peopleTable
	}
	h.record("mark %s", dataset)
	req := &v1.SetCatalogRequest{Name: h.herd + "/" + dataset}
	for _, column := range personalColumns() {
		req.Edits = append(req.Edits, &v1.CatalogEdit{Column: column, AddTags: []string{"pii"}})
	}
	_, err := v1.NewCatalogServiceClient(h.operator).Set(h.ctx, req)
	h.must(err)
	h.isMarked = true
}

func (h *history) annotate() {
	h.record("annotate a record of %s", peopleTable)
	ref := &v1.AnnotatedData{Kind: "record", Dataset: plan.TableScheme + peopleTable, Record: "id=1,email=" + h.email}
	_, err := v1.NewAnnotationServiceClient(h.operator).Add(h.ctx, &v1.AddAnnotationsRequest{
		Herd: h.herd, Annotations: []*v1.Annotation{{AnnotationType: "note", AnnotationValue: `"checked"`, AnnotatedDataRef: ref}},
	})
	h.must(err)
}

// deleteRun leaves events and copies whose origin is gone. A mark cannot spread through a deleted run, so it must come first.
func (h *history) deleteRun() {
	if !h.isMarked || len(h.runs) == 1 {
		return
	}
	h.record("delete the last run")
	_, err := v1.NewRunServiceClient(h.operator).Delete(h.ctx, &v1.DeleteRunRequest{Id: h.runs[len(h.runs)-1]})
	if !errors.Is(err, errs.NotFound) {
		h.must(err)
	}
}

func (h *history) restoreTable() {
	v := pick(h, h.people...)
	h.record("restore version %d of %s", v.number, v.table)
	_, err := v1.NewTableServiceClient(h.operator).Restore(h.ctx, &v1.RestoreTableRequest{Herd: h.herd, Name: v.table, Version: int32(v.number)})
	h.must(err)
	h.addVersion(v.table, true)
}

// addVersion records that a table has got a new version.
func (h *history) addVersion(table string, hasPeople bool) {
	for i := range h.people {
		if h.people[i].table == table {
			h.people[i].isLatest = false
		}
	}
	if hasPeople {
		t, err := v1.NewTableServiceClient(h.operator).Get(h.ctx, &v1.GetTableRequest{Herd: h.herd, Name: table})
		h.must(err)
		h.people = append(h.people, version{table, int(t.Version), true})
	}
}

// backUpOrRestore takes a backup, or restores the one that it has taken. Marks and revocations must outlast that.
func (h *history) backUpOrRestore() {
	if restore := h.snapshot; restore != nil {
		h.snapshot = nil
		restore()
		return
	}
	h.record("back up the cluster")
	backup, people, hasNumbers := h.Snapshot(), slices.Clone(h.people), h.hasNumbers
	h.snapshot = func() {
		h.record("restore the cluster")
		h.Restore(backup)
		h.people, h.hasNumbers = people, hasNumbers
		h.Eventually("the cluster serves runs again", func() error {
			_, err := v1.NewRunServiceClient(h.operator).Explain(h.ctx, &v1.ExplainRunRequest{Id: h.runs[0]})
			return err
		})
	}
}

// revoke ends a credential that could read everything in the herd, and has been used.
func (h *history) revoke() {
	keys, accounts := v1.NewIdentityServiceClient(h.operator), v1.NewAccountServiceClient(h.operator)
	req := &v1.CreateKeyRequest{Herd: h.herd, Role: pick(h, "runner", "admin")}
	name := "a revoked key of role " + req.Role
	if h.random.IntN(2) == 0 {
		req.Account, name = fmt.Sprint("account", len(h.events)), "the key of a deleted account of role "+req.Role
		_, err := accounts.Put(h.ctx, &v1.PutAccountRequest{Herd: h.herd, Name: req.Account, Role: req.Role})
		h.must(err)
	}
	h.record("create %s", name)
	key, err := keys.CreateKey(h.ctx, req)
	h.must(err)
	holder := h.newCaller(name, key.Secret)
	_, err = v1.NewRunServiceClient(holder.api).Get(h.ctx, &v1.GetRunRequest{Id: h.runs[0]})
	h.must(err)
	if req.Account != "" {
		_, err = accounts.Delete(h.ctx, &v1.DeleteAccountRequest{Herd: h.herd, Name: req.Account})
	} else {
		_, err = keys.RevokeKey(h.ctx, &v1.RevokeKeyRequest{Id: key.Key.Id})
	}
	h.must(err)
	h.revoked = append(h.revoked, holder)
}
