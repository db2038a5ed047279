package governance

import (
	"encoding/json"
	"fmt"
	"math"
	"net/url"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// RecordPrefix is the key prefix of the Record table, which is keyed by run ID.
const RecordPrefix = "/lineage/run/"

const (
	datasetPrefix = "/lineage/dataset/"
	usePrefix     = "/lineage/use/"
	dataPrefix    = "/lineage/data/"
)

// Node kinds.
const (
	KindDataset = "dataset"
	KindStep    = "step"
)

// Record is the lineage graph of one committed run.
type Record struct {
	Run  string    `json:"run"`
	Herd string    `json:"herd"`
	Name string    `json:"name"`
	Code string    `json:"code,omitempty"` // digest of the .dsl and Go sources
	Time time.Time `json:"time"`
	// Nodes are in plan order. Edges refer to them by index.
	Nodes []Node `json:"nodes"`
	Edges []Edge `json:"edges"`
}

// Blocks returns the blocks of a plan that become nodes in a Record. It omits annotation blocks, because annotations
// describe datasets and are not datasets themselves.
func Blocks(p *plan.Plan) (blocks []*plan.Block) {
	for i := range p.Blocks {
		if p.Blocks[i].Kind != plan.KindAnnotations {
			blocks = append(blocks, &p.Blocks[i])
		}
	}
	return blocks
}

// Node is a step of the run, or a dataset that the run read or wrote.
type Node struct {
	Kind     string           `json:"kind"`
	Name     string           `json:"name"` // URI of a dataset, or block name of a step
	Rows     int64            `json:"rows"`
	Written  bool             `json:"written,omitempty"`  // the run wrote this dataset
	Digest   string           `json:"digest,omitempty"`   // digest of the dataset's content
	Snapshot string           `json:"snapshot,omitempty"` // of a table that was read; from state version 4 on
	System   string           `json:"system,omitempty"`   // NAME@DIGEST of a step's root file system; from state version 4 on
	Contract string           `json:"contract,omitempty"`
	Schema   string           `json:"schema,omitempty"` // digest of the contract
	Rejected map[string]int64 `json:"rejected,omitempty"`
	// Writers lists the latest runs whose rows were read from a managed table.
	Writers []string `json:"writers,omitempty"`
}

// Edge records the flow of rows from one node to another.
type Edge struct {
	From int   `json:"from"`
	To   int   `json:"to"`
	Rows int64 `json:"rows"`
}

// Dataset is the most recent version of a dataset.
type Dataset struct {
	Herd string    `json:"herd"`
	Run  string    `json:"run"`
	Time time.Time `json:"time"`
	Node Node      `json:"node"`
}

// datasetUse records that a run read or wrote a dataset.
type datasetUse struct {
	Written bool   `json:"written"`
	Digest  string `json:"digest"`
}

// DatasetID returns "<herd>/<uri>".
func DatasetID(herd, uri string) string { return herd + "/" + uri }

func escapeDataset(dataset string) string { return url.QueryEscape(dataset) }

// Store saves the lineage record of a run. It must be called from the handler that commits the run.
func Store(tx *barn.Tx, r Record) error {
	if err := r.validate(); err != nil {
		return err
	}
	if err := barn.Put(tx, RecordPrefix+r.Run, r); err != nil {
		return err
	}
	timeKey := newestFirst(r.Time)
	for _, n := range r.Nodes {
		if n.Kind != KindDataset {
			continue
		}
		id := escapeDataset(DatasetID(r.Herd, n.Name))
		if err := barn.Put(tx, datasetPrefix+id, Dataset{Herd: r.Herd, Run: r.Run, Time: r.Time, Node: n}); err != nil {
			return err
		}
		if err := barn.Put(tx, usePrefix+id+"/"+timeKey+"/"+r.Run, datasetUse{n.Written, n.Digest}); err != nil {
			return err
		}
		if n.Digest != "" {
			tx.Put(dataKey(n.Digest, n.Written)+r.Run, []byte("{}"))
		}
	}
	return nil
}

// Forget deletes the record of a run, along with the datasets that no other record references. It must be called
// from a Barn command handler.
func Forget(tx *barn.Tx, run string) error {
	r, ok, err := Find(tx, run)
	if err != nil || !ok {
		return err
	}
	tx.Delete(RecordPrefix + run)
	timeKey := newestFirst(r.Time)
	for _, n := range r.Nodes {
		if n.Kind != KindDataset {
			continue
		}
		id := escapeDataset(DatasetID(r.Herd, n.Name))
		tx.Delete(usePrefix + id + "/" + timeKey + "/" + run)
		if err := refreshDataset(tx, id, n.Name); err != nil {
			return err
		}
		if n.Digest != "" {
			tx.Delete(dataKey(n.Digest, n.Written) + run)
		}
	}
	return nil
}

// Oldest returns the IDs of up to limit runs whose records are older than cutoff, oldest first. Run IDs increase
// with time, so the scan stops at the first newer record.
func Oldest(r barn.Reader, cutoff time.Time, limit int) (out []string, _ error) {
	for key, v := range barn.Scan(r, RecordPrefix) {
		var rec struct {
			Time time.Time `json:"time"`
		}
		if err := json.Unmarshal(v.Data, &rec); err != nil {
			return out, errs.E(errs.Corrupt, "read lineage", "%w", err).WithField(key)
		}
		if !rec.Time.Before(cutoff) {
			break
		}
		if out = append(out, key[len(RecordPrefix):]); len(out) >= limit {
			break
		}
	}
	return out, nil
}

// refreshDataset updates a dataset's entry from the most recent remaining run that used the dataset. It deletes the
// entry if no such run remains.
func refreshDataset(tx *barn.Tx, id, name string) error {
	run := ""
	tx.Range(usePrefix+id+"/", func(key string, _ barn.Value) bool {
		run = key[strings.LastIndexByte(key, '/')+1:]
		return false
	})
	if run == "" {
		tx.Delete(datasetPrefix + id)
		return nil
	}
	r, ok, err := Find(tx, run)
	if err != nil || !ok {
		return err
	}
	for _, n := range r.Nodes {
		if n.Kind == KindDataset && n.Name == name {
			return barn.Put(tx, datasetPrefix+id, Dataset{Herd: r.Herd, Run: run, Time: r.Time, Node: n})
		}
	}
	return errs.E(errs.Corrupt, "forget run", "the record of run %s has no dataset %s", run, name)
}

func newestFirst(t time.Time) string { return fmt.Sprintf("%016x", uint64(math.MaxInt64-t.UnixNano())) }

func dataKey(digest string, written bool) string {
	if written {
		return dataPrefix + digest + "/w/"
	}
	return dataPrefix + digest + "/r/"
}

func (r *Record) validate() error {
	const op = "store lineage"
	if r.Run == "" || r.Herd == "" || strings.Contains(r.Run, "/") {
		return errs.E(errs.Invalid, op, "record has a missing or invalid run ID or herd")
	}
	for _, e := range r.Edges {
		if e.From < 0 || e.To < 0 || e.From >= len(r.Nodes) || e.To >= len(r.Nodes) {
			return errs.E(errs.Invalid, op, "edge from %d to %d is out of range for %d nodes", e.From, e.To, len(r.Nodes))
		}
	}
	return nil
}

// Find returns the record of a run. The boolean is false if the run has no record yet.
func Find(r barn.Reader, run string) (Record, bool, error) {
	var rec Record
	v, ok := r.Get(RecordPrefix + run)
	if !ok {
		return rec, false, nil
	}
	if err := json.Unmarshal(v.Data, &rec); err != nil {
		return rec, false, errs.E(errs.Corrupt, "read lineage", "%w", err).WithField(run)
	}
	return rec, true, nil
}

// DatasetQuery selects datasets.
type DatasetQuery struct {
	Visible func(herd string) bool
	Search  string // case-insensitive substring of "<herd>/<uri>"
	After   string // last dataset of the previous page
	Limit   int    // 0 means no limit
}

// Datasets returns the most recent version of each selected dataset, sorted by name.
func Datasets(r barn.Reader, q DatasetQuery) ([]Dataset, error) {
	var out []Dataset
	var err error
	after, search := datasetPrefix+escapeDataset(q.After), strings.ToLower(q.Search)
	r.Range(datasetPrefix, func(key string, v barn.Value) bool {
		if key <= after {
			return true
		}
		var name string
		var d Dataset
		if name, err = url.QueryUnescape(key[len(datasetPrefix):]); err == nil {
			if herd, _, _ := strings.Cut(name, "/"); !q.Visible(herd) || !strings.Contains(strings.ToLower(name), search) {
				return true
			}
			err = json.Unmarshal(v.Data, &d)
		}
		if err != nil {
			err = errs.E(errs.Corrupt, "read lineage", "%w", err).WithField(key)
			return false
		}
		out = append(out, d)
		return len(out) != q.Limit
	})
	return out, err
}
