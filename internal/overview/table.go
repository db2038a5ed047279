// Package overview reads the state of a cluster and presents it as tables, for the operator pages of the web UI and
// for `runink top`.
//
// It defines what both display: the columns, the wording, and which values need attention. It does not render HTML
// or terminal output, and it reads only what the caller's connection is authorized to read.
package overview

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
)

// Table is one view of the cluster. The first column identifies the row.
type Table struct {
	Columns []Column
	Rows    []Row
	Empty   string // message shown in place of a table that has no rows
}

// Column describes a table column.
type Column struct {
	Title  string
	Number bool // right-aligned
	Minor  bool // may be moved out of the table on a narrow screen
}

// Row describes one object.
type Row struct {
	ID       string
	Cells    []Cell
	Problems []string // issues that need attention
	Notes    []string // details
}

// Tone indicates whether a value needs attention.
type Tone int

// The tones.
const (
	Neutral Tone = iota
	Good
	Warning
	Bad
)

// Cell holds a string or a timestamp. Cells are sorted by Value, then by Text.
type Cell struct {
	Text  string
	Time  *timestamppb.Timestamp
	Value int64
	Tone  Tone
	Code  bool // Text is a command
}

func timeCell(t *timestamppb.Timestamp) Cell { return Cell{Time: t, Value: t.GetSeconds()} }

// Fact is a named value that is displayed above the tables.
type Fact struct{ Name, Value string }

// Busy formats a block's busy time, such as "0.04 ms", "37 ms" or "12.5 s".
func Busy(micros int64) string {
	switch ms := float64(micros) / 1e3; {
	case ms < 10:
		return fmt.Sprintf("%.2f ms", ms)
	case ms < 1000:
		return fmt.Sprintf("%.0f ms", ms)
	default:
		return fmt.Sprintf("%.1f s", ms/1e3)
	}
}

// Duration formats d as "under 0.1 s", "0.4 s", "42 s", "3 min 05 s", "2 h 07 min" or "3 d 04 h".
func Duration(d time.Duration) string {
	s := int64(d.Seconds())
	switch {
	case d < 100*time.Millisecond:
		return "under 0.1 s"
	case s < 10:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case s < 60:
		return fmt.Sprintf("%d s", s)
	case s < 3600:
		return fmt.Sprintf("%d min %02d s", s/60, s%60)
	case s < 24*3600:
		return fmt.Sprintf("%d h %02d min", s/3600, s/60%60)
	}
	return fmt.Sprintf("%d d %02d h", s/(24*3600), s/3600%24)
}
