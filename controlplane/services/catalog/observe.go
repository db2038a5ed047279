package catalog

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Limits on the history that is kept for each dataset.
const (
	maxVersions = 100
	maxChecks   = 100
)

// Report is a description of a dataset that comes from a run, an OpenLineage event or a contract.
type Report struct {
	Herd     string       `json:"herd"`
	URI      string       `json:"uri"`
	Time     time.Time    `json:"time"`
	Reporter string       `json:"reporter"` // for example "pipeline orders"
	Written  bool         `json:"written,omitempty"`
	Masked   bool         `json:"masked,omitempty"` // the PII columns were masked when written
	Contract string       `json:"contract,omitempty"`
	Fields   []plan.Field `json:"fields,omitempty"` // empty if unknown
	About    plan.About   `json:"about,omitzero"`
}

// Observe applies a report to the catalog. It must be called from a Barn command handler. Repeating a report has no
// effect, and a report that arrives late does not replace the current version.
func Observe(tx *barn.Tx, r Report) error {
	e, err := loadEntry(tx, r.Herd, r.URI, r.Time)
	if err != nil {
		return err
	}
	if e.acceptsReport(&r) {
		late := r.Time.Before(e.ReportedAt) && r.Written == e.HasWriter
		if len(r.Fields) > 0 {
			if err := e.addVersion(tx, &r, late); err != nil {
				return err
			}
		}
		if !late && !isEmptyMetadata(r.About) {
			e.Metadata, e.DeclaredMetadata = mergeMetadata(e.Metadata, e.DeclaredMetadata, r.About), r.About
		}
	}
	return entries.Put(tx, e.key(), e)
}

// loadEntry returns the entry of a dataset, or a new entry if there is none. It advances the entry's last-used time
// to usedAt.
func loadEntry(tx *barn.Tx, herd, uri string, usedAt time.Time) (entry, error) {
	e, _, err := entries.Get(tx, governance.DatasetKey(governance.DatasetID(herd, uri)))
	e.Herd, e.URI = herd, uri
	if usedAt.After(e.LastUsedAt) {
		e.LastUsedAt = usedAt
	}
	return e, err
}

// acceptsReport reports whether r may update the dataset's columns and metadata. A writer's report is always
// accepted. A reader may know only some of the columns, so its report is accepted only if the dataset has no known
// writer and no other reader has reported first.
func (e *entry) acceptsReport(r *Report) bool {
	return r.Written || e.Reporter == "" || !e.HasWriter && e.Reporter == r.Reporter
}

// addVersion records the report's columns as the current version, or as an earlier version if the report is late.
func (e *entry) addVersion(tx *barn.Tx, r *Report, late bool) error {
	v, err := e.versionOf(tx, r)
	if err != nil {
		return err
	}
	if !late {
		e.Reporter, e.ReportedAt, e.HasWriter, e.Masked = r.Reporter, r.Time, r.Written, r.Masked
	}
	if v.Number == e.Current.Number {
		return nil
	}
	if !late {
		versions.Delete(tx, e.versionKey(v.Number))
		v, e.Current = e.Current, v
		if v.Number == 0 {
			return nil
		}
	}
	if e.LastVersionNumber > maxVersions {
		versions.Delete(tx, e.versionKey(e.LastVersionNumber-maxVersions))
	}
	return versions.Put(tx, e.versionKey(v.Number), v)
}

// versionOf returns the version that has the report's columns. A version that does not exist yet gets the next
// number.
func (e *entry) versionOf(tx *barn.Tx, r *Report) (version, error) {
	fields := slices.Clone(r.Fields)
	for i := range fields {
		fields[i].GoName = ""
	}
	data, err := json.Marshal(fields)
	if err != nil {
		return version{}, errs.E(errs.Internal, "encode columns", "%w", err)
	}
	sum := sha256.Sum256(data)
	v := version{Digest: "sha256:" + hex.EncodeToString(sum[:]), Contract: r.Contract, Origin: r.Reporter, Time: r.Time, Fields: fields}
	if v.Digest == e.Current.Digest {
		return e.Current, nil
	}
	err = versions.Each(tx, e.key()+"/", func(old version) bool {
		if old.Digest == v.Digest {
			v = old
		}
		return v.Number == 0
	})
	if err != nil || v.Number != 0 {
		return v, err
	}
	e.LastVersionNumber++
	v.Number = e.LastVersionNumber
	if e.Current.Number != 0 {
		v.Verdict = max(dataset.StoredVerdict(tx.StateVersion(), e.Current.Fields, fields), dataset.DocumentationOnly).String()
	}
	return v, nil
}

// RecordChecks records the results of the quality checks that an external job ran on a dataset. It must be called from a
// Barn command handler.
func RecordChecks(tx *barn.Tx, run *governance.JobRun, uri string, assertions []dataset.Assertion) error {
	prefix := governance.DatasetKey(governance.DatasetID(run.Herd, uri)) + "/"
	suffix := "/" + governance.Hash(run.Job, run.ID)
	key := fmt.Sprintf("%s%016x%s", prefix, uint64(math.MaxInt64-run.Time.UnixMicro()), suffix)
	if err := checks.Put(tx, key, check{run.Job, run.ID, run.Time, assertions}); err != nil {
		return err
	}
	numKept, keptThisRun := 0, false
	for key := range barn.Scan(tx, string(checks)+prefix) {
		sameRun := key[len(key)-len(suffix):] == suffix
		if numKept == maxChecks || sameRun && keptThisRun {
			tx.Delete(key)
		} else {
			numKept, keptThisRun = numKept+1, keptThisRun || sameRun
		}
	}
	return nil
}
