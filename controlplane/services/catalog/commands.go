package catalog

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/spell"
)

const (
	cmdLearn  = "catalog.learn"
	cmdSet    = "catalog.set"
	cmdImport = "catalog.import"
	cmdDelete = "catalog.delete"
	cmdTerm   = "catalog.term"
	cmdExpire = "catalog.expire"

	opSet    = "describe dataset"
	opImport = "import contract"
	opDelete = "delete dataset"
	opTerm   = "define term"
)

// importReporter precedes the user's name in the Reporter of an imported contract.
const importReporter = "import by "

type none struct{}

func register(reg *barn.Registry) {
	reg.Handle(cmdLearn, 1, barn.JSONHandler(applyIngest), barn.Unaudited())
	reg.Handle(cmdSet, 1, barn.JSONHandler(setMetadata))
	reg.Handle(cmdImport, 1, barn.JSONHandler(importContract))
	reg.Handle(cmdDelete, 1, barn.JSONHandler(deleteDataset))
	reg.Handle(cmdTerm, 1, barn.JSONHandler(setTerm))
	reg.Handle(cmdExpire, 1, barn.JSONHandler(expire), barn.Unaudited())
}

// setPayload is the payload of cmdSet. Nil fields are left unchanged.
type setPayload struct {
	Name       string  `json:"name"`
	Owner      *string `json:"owner,omitempty"`
	Deprecated *string `json:"deprecated,omitempty"`
	Edits      []edit  `json:"edits,omitempty"`
}

type edit struct {
	Column      string   `json:"column,omitempty"`
	Description *string  `json:"description,omitempty"`
	AddTags     []string `json:"add_tags,omitempty"`
	RemoveTags  []string `json:"remove_tags,omitempty"`
	AddTerms    []string `json:"add_terms,omitempty"`
	RemoveTerms []string `json:"remove_terms,omitempty"`
}

func (d *edit) apply(m plan.Documentation) plan.Documentation {
	return plan.Documentation{
		Description: trimmedOr(d.Description, m.Description),
		Tags:        editSet(m.Tags, d.AddTags, d.RemoveTags), Terms: editSet(m.Terms, d.AddTerms, d.RemoveTerms),
	}
}

func trimmedOr(text *string, fallback string) string {
	if text == nil {
		return fallback
	}
	return strings.TrimSpace(*text)
}

func setMetadata(tx *barn.Tx, m barn.Meta, c setPayload) (none, error) {
	tx.Audit(map[string]string{"dataset": c.Name})
	if err := addExternalTable(tx, m, c.Name); err != nil {
		return none{}, err
	}
	e, err := mustFind(tx, opSet, c.Name)
	if err != nil {
		return none{}, err
	}
	// Validate only the values being set. The existing values may come from a contract or another tool, and need not
	// obey the limits on user input.
	newValues := plan.About{Owner: trimmedOr(c.Owner, ""), Deprecated: trimmedOr(c.Deprecated, "")}
	e.Metadata.Owner, e.Metadata.Deprecated = trimmedOr(c.Owner, e.Metadata.Owner), trimmedOr(c.Deprecated, e.Metadata.Deprecated)
	for _, d := range c.Edits {
		if d.Column == "" {
			e.Metadata.Documentation, newValues.Documentation = d.apply(e.Metadata.Documentation), d.apply(newValues.Documentation)
			continue
		}
		if err := e.requireColumn(tx, d.Column); err != nil {
			return none{}, err
		}
		setColumn(&e.Metadata, d.Column, d.apply(e.Metadata.Columns[d.Column]))
		setColumn(&newValues, d.Column, d.apply(newValues.Columns[d.Column]))
	}
	if err := checkMetadata(opSet, newValues); err != nil {
		return none{}, err
	}
	return none{}, e.saveCurated(tx, opSet)
}

func (e *entry) requireColumn(tx *barn.Tx, name string) error {
	if slices.ContainsFunc(e.Current.Fields, func(f plan.Field) bool { return f.Name == name }) {
		return nil
	}
	if tx.Has(feature.OldColumnMarks) {
		if had, err := e.hadColumn(tx, name); err != nil || had {
			return err
		}
	}
	var names []string
	for _, f := range e.Current.Fields {
		names = append(names, f.Name)
	}
	err := errs.E(errs.NotFound, opSet, "dataset %q has no column %q", e.name(), name).WithField("column")
	if suggestion := spell.Nearest(name, names); suggestion != "" {
		return err.WithHint("did you mean %q?", suggestion)
	}
	return err.WithHint("list the columns with `runink catalog get`")
}

// saveCurated stores an entry that a user has changed, and marks it as curated.
func (e *entry) saveCurated(tx *barn.Tx, op string) error {
	data, err := json.Marshal(e.Metadata)
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	if len(data) > maxEntryBytes {
		return errs.E(errs.Exhausted, op, "the dataset's descriptions, tags and terms would total %d bytes; the limit is %d", len(data), maxEntryBytes).
			WithHint("shorten some of them")
	}
	e.Curated = true
	return entries.Put(tx, e.key(), *e)
}

// importContract applies everything that a contract declares, overwriting user edits. The contract's columns become
// a new version only if they differ from the current columns in more than their descriptions.
func importContract(tx *barn.Tx, m barn.Meta, r Report) (none, error) {
	tx.Audit(map[string]string{"dataset": governance.DatasetID(r.Herd, r.URI), "contract": r.Contract})
	if err := RequireHerd(tx, opImport, r.Herd); err != nil {
		return none{}, err
	}
	if err := checkMetadata(opImport, r.About); err != nil {
		return none{}, err
	}
	e, err := loadEntry(tx, r.Herd, r.URI, m.Time)
	if err != nil {
		return none{}, err
	}
	r.Time, r.Reporter, r.Written = m.Time, importReporter+m.Principal, true
	if len(r.Fields) > 0 && dataset.StoredVerdict(tx.StateVersion(), e.Current.Fields, r.Fields) > dataset.DocumentationOnly {
		if err := e.addVersion(tx, &r, false); err != nil {
			return none{}, err
		}
	}
	e.Metadata, e.ImportedMetadata = mergeMetadata(mergeMetadata(e.Metadata, e.ImportedMetadata, r.About), plan.About{}, r.About), r.About
	return none{}, e.saveCurated(tx, opImport)
}

// RequireHerd returns NotFound if the herd does not exist. It is meant for Barn command handlers.
func RequireHerd(tx *barn.Tx, op, herd string) error {
	if identity.HerdExists(tx, herd) {
		return nil
	}
	return errs.E(errs.NotFound, op, "herd %q not found", herd).WithField("herd").WithHint("list the herds with `runink herd list`")
}

func deleteDataset(tx *barn.Tx, _ barn.Meta, name string) (none, error) {
	tx.Audit(map[string]string{"dataset": name})
	e, err := mustFind(tx, opDelete, name)
	if err == nil {
		removeEntry(tx, e.key())
	}
	return none{}, err
}

// removeEntry deletes an entry together with its versions, its quality checks and the records of its readers and
// writers.
func removeEntry(tx *barn.Tx, key string) {
	entries.Delete(tx, key)
	for _, table := range []string{string(versions), string(checks), governance.UserPrefix} {
		tx.DeleteAll(table + key + "/")
	}
}

// clearHerd deletes the catalog and the glossary of a herd.
func clearHerd(tx *barn.Tx, _ barn.Meta, herd string) error {
	datasets := governance.DatasetKey(governance.DatasetID(herd, ""))
	entries.DeleteAll(tx, datasets)
	versions.DeleteAll(tx, datasets)
	checks.DeleteAll(tx, datasets)
	pipelines.DeleteAll(tx, herd+"/")
	terms.DeleteAll(tx, herd+"/")
	markedHerds.Delete(tx, herd)
	return nil
}

func setTerm(tx *barn.Tx, _ barn.Meta, t term) (none, error) {
	tx.Audit(map[string]string{"herd": t.Herd, "term": t.Name})
	for _, err := range []error{RequireHerd(tx, opTerm, t.Herd), checkLabels(opTerm, "name", t.Name), checkText(opTerm, "definition", t.Definition)} {
		if err != nil {
			return none{}, err
		}
	}
	key := t.Herd + "/" + t.Name
	if t.Definition != "" {
		return none{}, terms.Put(tx, key, t)
	}
	if _, ok := tx.Get(string(terms) + key); !ok {
		return none{}, errs.E(errs.NotFound, opTerm, "the glossary of herd %s has no term %q", t.Herd, t.Name).WithField("name").
			WithHint("list the terms with `runink catalog term list`")
	}
	terms.Delete(tx, key)
	return none{}, nil
}
