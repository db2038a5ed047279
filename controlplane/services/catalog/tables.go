package catalog

import (
	"fmt"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

const (
	entries       barn.Table[entry]    = "/catalog/dataset/"
	versions      barn.Table[version]  = "/catalog/version/"
	checks        barn.Table[check]    = "/catalog/check/"
	pipelines     barn.Table[pipeline] = "/catalog/pipeline/"
	terms         barn.Table[term]     = "/catalog/term/"
	ingestedIndex barn.Table[uint64]   = "/catalog/learned"
	markedHerds   barn.Table[string]   = "/catalog/marked/"
)

// entry is the catalog record of one dataset.
type entry struct {
	Herd       string    `json:"herd"`
	URI        string    `json:"uri"`
	LastUsedAt time.Time `json:"time"` // when a run, an event or a contract last referred to the dataset
	// Curated is set once a user has edited or imported the entry. Curated entries are exempt from retention.
	Curated  bool       `json:"curated,omitempty"`
	Metadata plan.About `json:"about,omitzero"`
	// DeclaredMetadata is the metadata that the dataset's contract or tool last declared. Only changes to the declaration
	// are applied to Metadata, so that user edits are not overwritten on every run.
	DeclaredMetadata plan.About `json:"declared,omitzero"`
	ImportedMetadata plan.About `json:"imported,omitzero"` // like DeclaredMetadata, but from the last import

	Current           version `json:"current,omitzero"`
	LastVersionNumber int32   `json:"versions,omitempty"` // highest version number so far
	// Reporter is the last pipeline, job or import that reported the current version, and ReportedAt is the time of
	// that report. HasWriter is false if the reporter only reads the dataset.
	Reporter   string    `json:"reporter,omitempty"`
	ReportedAt time.Time `json:"reported,omitzero"`
	HasWriter  bool      `json:"written,omitempty"`
	Masked     bool      `json:"masked,omitempty"` // the reporter masked the PII columns when writing
}

func (e *entry) name() string { return governance.DatasetID(e.Herd, e.URI) }
func (e *entry) key() string  { return governance.DatasetKey(e.name()) }

// version is one schema version of a dataset.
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

// pipeline records the datasets that a pipeline used in its last run.
type pipeline struct {
	Time   time.Time `json:"time"`
	Run    string    `json:"run"`
	Bundle string    `json:"bundle"`
	// Read and Written map the URIs in the plan to the URIs of the datasets.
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

// check holds the results of the quality checks that an external job ran on a dataset.
type check struct {
	Job        string              `json:"job"`
	Run        string              `json:"run"`
	Time       time.Time           `json:"time"`
	Assertions []dataset.Assertion `json:"assertions"`
}

// find returns the entry of a dataset. name may contain either the catalog URI or the URI that a pipeline uses, also that of
// an external table.
func find(r barn.Reader, name string) (e entry, ok bool, err error) {
	if e, ok, err = entries.Get(r, governance.DatasetKey(name)); ok || err != nil {
		return e, ok, err
	}
	if name, err = governance.Resolve(r, name); err != nil {
		return e, false, err
	}
	if t, err := externalTableNamed(r, name); err != nil {
		return e, false, err
	} else if t != nil {
		name = governance.DatasetID(t.Herd, t.Definition.Dataset)
	}
	return entries.Get(r, governance.DatasetKey(name))
}

// mustFind is like find, but returns NotFound if the dataset does not exist.
func mustFind(r barn.Reader, op, name string) (entry, error) {
	e, ok, err := find(r, name)
	if err == nil && !ok {
		err = datasetNotFound(op, name)
	}
	return e, err
}

func datasetNotFound(op, name string) error {
	return errs.E(errs.NotFound, op, "the catalog has no dataset %q", name).WithField("name").
		WithHint("list the datasets with `runink catalog search`; a dataset is added by a successful run that uses it, or by `runink catalog import`")
}
