package model

import (
	"strconv"

	"github.com/runink/runink/internal/plan"
)

// TableRead is a source that reads a managed table.
type TableRead struct {
	Block string `json:"block"`
	Table string `json:"table"`
	// Version is the version that every attempt reads. Unless the pipeline names it, it is 0 until the run's dependencies are satisfied.
	Version int `json:"version,omitempty"`
	// Columns is plan.Block.TableColumns until the version has been chosen.
	Columns []plan.TableColumn `json:"columns,omitempty"`
	// Range is plan.Block.Range.
	Range *plan.TimeRange `json:"range,omitempty"`
	// MayBeAbsent is the result of plan.Plan.MayLackTable.
	MayBeAbsent bool `json:"may_be_absent,omitempty"`
}

// IsAbsent reports whether the table did not exist when the run's versions were chosen.
func (t TableRead) IsAbsent() bool { return t.MayBeAbsent && t.Version == 0 }

// URI returns the table's name as a dataset.
func (t TableRead) URI() string { return plan.TableScheme + t.Table }

// Snapshot returns the version as lineage records it.
func (t TableRead) Snapshot() string { return strconv.Itoa(t.Version) }
