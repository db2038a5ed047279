package catalog

import (
	"fmt"
	"time"

	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/dataset"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

const (
	entries   service.Table[entry]    = "/catalog/dataset/"
	versions  service.Table[version]  = "/catalog/version/"
	checks    service.Table[check]    = "/catalog/check/"
	pipelines service.Table[pipeline] = "/catalog/pipeline/"
	terms     service.Table[term]     = "/catalog/term/"
	learned   service.Table[uint64]   = "/catalog/learned"
)

// entry is a dataset.
type entry struct {
	Herd string    `json:"herd"`
	URI  string    `json:"uri"`
	Time time.Time `json:"time"` // when a run, an event or a contract last named it
	// Curated is set when a person has edited or imported the entry. Retention keeps such an entry.
	Curated bool       `json:"curated,omitempty"`
	About   plan.About `json:"about,omitzero"`
	// Declared is what the dataset's contract or tool said last. Only changes of it are applied to About, so they do not
	// undo a person's edit at every run.
	Declared plan.About `json:"declared,omitzero"`
	Imported plan.About `json:"imported,omitzero"` // the same, of the last import

	Current  version `json:"current,omitzero"`
	Versions int32   `json:"versions,omitempty"` // the highest number
	// Reporter said last, at the time Reported, that the current version holds. Written is false if it only reads.
	Reporter string    `json:"reporter,omitempty"`
	Reported time.Time `json:"reported,omitzero"`
	Written  bool      `json:"written,omitempty"`
	Masked   bool      `json:"masked,omitempty"` // the reporter wrote the pii columns with masks
}

func (e *entry) name() string { return governance.DatasetID(e.Herd, e.URI) }
func (e *entry) key() string  { return governance.Key(e.name()) }

// version is one list of columns that a dataset has had.
type version struct {
	Number   int32        `json:"number"`
	Digest   string       `json:"digest"`
	Contract string       `json:"contract,omitempty"`
	Origin   string       `json:"origin"`
	Time     time.Time    `json:"time"`
	Verdict  string       `json:"verdict,omitempty"`
	Fields   []plan.Field `json:"fields"`
}

func (e *entry) versionKey(number int32) string { return fmt.Sprintf("%s/%08x", e.key(), number) }

// pipeline is what a pipeline used in its last run.
type pipeline struct {
	Time   time.Time `json:"time"`
	Run    string    `json:"run"`
	Bundle string    `json:"bundle"`
	// Read and Written have the datasets' URIs by the URIs in the plan.
	Read    map[string]string `json:"read,omitempty"`
	Written map[string]string `json:"written,omitempty"`
}

func (p *pipeline) datasets(written bool) map[string]string {
	if written {
		return p.Written
	}
	return p.Read
}

func pipelineKey(herd, name string) string { return herd + "/" + governance.Hash(name) }

type term struct {
	Herd       string `json:"herd"`
	Name       string `json:"name"`
	Definition string `json:"definition"`
}

// check is what a job of another tool found when it checked a dataset.
type check struct {
	Job        string              `json:"job"`
	Run        string              `json:"run"`
	Time       time.Time           `json:"time"`
	Assertions []dataset.Assertion `json:"assertions"`
}

// find returns the entry of a dataset that is named by the catalog's URI or by a pipeline's.
func find(r service.Reader, name string) (e entry, ok bool, err error) {
	if e, ok, err = entries.Get(r, governance.Key(name)); ok || err != nil {
		return e, ok, err
	}
	if name, err = governance.Resolve(r, name); err != nil {
		return e, false, err
	}
	return entries.Get(r, governance.Key(name))
}

// mustFind is find for a dataset that a caller has named.
func mustFind(r service.Reader, op, name string) (entry, error) {
	e, ok, err := find(r, name)
	if err == nil && !ok {
		err = noDataset(op, name)
	}
	return e, err
}

func noDataset(op, name string) error {
	return errs.E(errs.NotFound, op, "the catalog has no dataset %q", name).WithField("name").
		WithHint("`runink catalog search` lists the datasets; a dataset appears when a run with it succeeds, or by `runink catalog import`")
}
