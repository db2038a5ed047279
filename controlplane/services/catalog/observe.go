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
	"github.com/runink/runink/internal/dataset"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// What is kept of each dataset.
const (
	maxVersions = 100
	maxChecks   = 100
)

// Report is what a run, an event or a contract says about a dataset.
type Report struct {
	Herd     string       `json:"herd"`
	URI      string       `json:"uri"`
	Time     time.Time    `json:"time"`
	Reporter string       `json:"reporter"` // such as "pipeline orders"
	Written  bool         `json:"written,omitempty"`
	Masked   bool         `json:"masked,omitempty"` // the pii columns were written with masks
	Contract string       `json:"contract,omitempty"`
	Fields   []plan.Field `json:"fields,omitempty"` // empty: unknown
	About    plan.About   `json:"about,omitzero"`
}

// Observe adds a report to the catalog. It is for handlers. A repeated report changes nothing, and a late one does not
// replace the current version.
func Observe(tx *barn.Tx, r Report) error {
	e, err := open(tx, r.Herd, r.URI, r.Time)
	if err != nil {
		return err
	}
	if e.believes(&r) {
		late := r.Time.Before(e.Reported) && r.Written == e.Written
		if len(r.Fields) > 0 {
			if err := e.addVersion(tx, &r, late); err != nil {
				return err
			}
		}
		if !late && !isEmpty(r.About) {
			e.About, e.Declared = applyChanges(e.About, e.Declared, r.About), r.About
		}
	}
	return entries.Put(tx, e.key(), e)
}

// open returns the entry of a dataset that is named at a time, or a new one.
func open(tx *barn.Tx, herd, uri string, at time.Time) (entry, error) {
	e, _, err := entries.Get(tx, governance.Key(governance.DatasetID(herd, uri)))
	if e.Herd, e.URI = herd, uri; at.After(e.Time) {
		e.Time = at
	}
	return e, err
}

// believes reports whether a report may describe the dataset. A reader may know only some columns, so it counts only
// until a writer is known, and of several readers only the first.
func (e *entry) believes(r *Report) bool {
	return r.Written || e.Reporter == "" || !e.Written && e.Reporter == r.Reporter
}

// addVersion makes the report's columns the current version, or an earlier one if the report is late.
func (e *entry) addVersion(tx *barn.Tx, r *Report, late bool) error {
	v, err := e.versionOf(tx, r)
	if err != nil {
		return err
	}
	if !late {
		e.Reporter, e.Reported, e.Written, e.Masked = r.Reporter, r.Time, r.Written, r.Masked
	}
	if v.Number == e.Current.Number {
		return nil
	}
	if !late {
		versions.Delete(tx, e.versionKey(v.Number))
		if v, e.Current = e.Current, v; v.Number == 0 {
			return nil
		}
	}
	if e.Versions > maxVersions {
		versions.Delete(tx, e.versionKey(e.Versions-maxVersions))
	}
	return versions.Put(tx, e.versionKey(v.Number), v)
}

// versionOf returns the version with the report's columns, and numbers it if it is new.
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
	e.Versions++
	if v.Number = e.Versions; e.Current.Number != 0 {
		v.Verdict = max(dataset.Worst(dataset.Diff(e.Current.Fields, fields)), dataset.Wording).String()
	}
	return v, nil
}

// Checked records the results of rules that a job of another tool checked on a dataset. It is for handlers.
func Checked(tx *barn.Tx, run *governance.JobRun, uri string, assertions []dataset.Assertion) error {
	prefix := governance.Key(governance.DatasetID(run.Herd, uri)) + "/"
	suffix := "/" + governance.Hash(run.Job, run.ID)
	key := fmt.Sprintf("%s%016x%s", prefix, uint64(math.MaxInt64-run.Time.UnixMicro()), suffix)
	if err := checks.Put(tx, key, check{run.Job, run.ID, run.Time, assertions}); err != nil {
		return err
	}
	kept, hasRun := 0, false
	tx.Range(string(checks)+prefix, func(key string, _ barn.Value) bool {
		ofRun := key[len(key)-len(suffix):] == suffix
		if kept == maxChecks || ofRun && hasRun {
			tx.Delete(key)
		} else {
			kept, hasRun = kept+1, hasRun || ofRun
		}
		return true
	})
	return nil
}
