// Package checkpoint is what the slices of an endless run and their coordinator say to each other, and what a checkpoint
// commits. The coordinator is the leader of a cluster, or the process of a local run. Both use the same rules, which are here.
//
// One checkpoint goes like this:
//
//  1. A slice that has changed says so in its Status when the interval has passed.
//  2. The coordinator orders the cut. Sources stop between two rows, and a barrier follows their rows through the slices.
//  3. Each slice stores its changed state and its outputs as blobs, and sends a Report.
//  4. The coordinator commits all reports at once. Nothing before this step counts after a fault.
//  5. Publishers hand the committed outputs to their sinks, in order.
//
// Every message is a whole state, so repeating one does no harm.
package checkpoint

import (
	"encoding/json"
	"time"
)

// Blob is stored content.
type Blob struct {
	Digest string `json:"digest"`
	Size   int64  `json:"size"`
}

// Part is what one slice has written to one output between two cuts.
type Part struct {
	Block string `json:"block"`
	Blob
	Rows   int64 `json:"rows"`
	Header int64 `json:"header,omitempty"` // bytes at its start that every part has
}

// Saved is the state of one slice.
type Saved struct {
	Slice  string `json:"slice"`
	Copy   int    `json:"copy,omitempty"`
	Copies int    `json:"copies,omitempty"`
	// Blocks are those that have state.
	Blocks   []string `json:"blocks,omitempty"`
	Segments []Blob   `json:"segments,omitempty"` // the oldest first
}

// Report is a slice's part of a checkpoint. Its blobs are stored.
type Report struct {
	N uint64 `json:"n"`
	Saved
	Parts []Part `json:"parts,omitempty"`
	// Counts are those since the checkpoint before.
	Counts map[string]Count `json:"counts,omitempty"`
	Tables Tables           `json:"tables,omitzero"`
	// Storing is how long the slice has taken to write and store its blobs.
	Storing time.Duration `json:"storing,omitempty"`
	// Quiet says that the slice's sources had stopped for good before the cut.
	Quiet bool `json:"quiet,omitempty"`
}

// Start is what a slice begins with.
type Start struct {
	ID     string  `json:"id"`
	N      uint64  `json:"n"`
	Slices []Saved `json:"slices,omitempty"`
	// Dropped are the blocks that begin without their state.
	Dropped []string `json:"dropped,omitempty"`
	// Replaced has the ids of streams that were given up for this one. Sources remove what other systems keep for them.
	Replaced []string `json:"replaced,omitempty"`
	// ReleaseOnly has the sources end when they have done that.
	ReleaseOnly bool `json:"release_only,omitempty"`
}

// Order is what the coordinator wants of a slice.
type Order struct {
	Cut       uint64 `json:"cut,omitempty"`
	Committed uint64 `json:"committed,omitempty"`
	// Storing is the longest one of the reports of Committed.
	Storing time.Duration `json:"storing,omitempty"`
	// Stop has sources stop reading. With Drain they end, so that all windows close.
	Stop  bool `json:"stop,omitempty"`
	Drain bool `json:"drain,omitempty"`
	// Over says that the last checkpoint is committed. A publisher ends when it has nothing left.
	Over bool `json:"over,omitempty"`
	// Published is the number of the last publication that a publisher's sink is known to have, and Publish is the next one.
	Published uint64       `json:"published,omitempty"`
	Publish   *Publication `json:"publish,omitempty"`
}

// Publication is some committed parts that a sink gets at once.
type Publication struct {
	Number     uint64 `json:"number"`     // from 1, for each output
	Checkpoint uint64 `json:"checkpoint"` // of its last part
	Parts      []Part `json:"parts"`
	// Offset is the bytes of the publications before it, with one header. Only orders have it.
	Offset int64 `json:"offset,omitempty"`
}

// Receipt says that a sink has a publication.
type Receipt struct {
	Block  string `json:"block"`
	Number uint64 `json:"number"`
	// Refused counts the rows that the other system did not take, and Letters has them for the sink's dead letter.
	Refused Count `json:"refused,omitzero"`
	Letters *Part `json:"letters,omitempty"`
}

// Status is what a slice says about itself between checkpoints.
type Status struct {
	// Wants is the checkpoint that the slice asks for.
	Wants   uint64   `json:"wants,omitempty"`
	Sources []Source `json:"sources,omitempty"`
	Steps   []Step   `json:"steps,omitempty"`
	// Busy is how long its steps have worked since it began, in the mean of its workers.
	Busy time.Duration `json:"busy,omitempty"`
	// Problem is what a publisher or a sink waits for.
	Problem string `json:"problem,omitempty"`
}

// Source is the progress of a followed source in one slice.
type Source struct {
	Block  string `json:"block"`
	Lag    int64  `json:"lag,omitempty"` // of all splits, in the connector's unit
	Splits int    `json:"splits,omitempty"`
	// Slowest is the split that holds the watermark back, or else the one with the most lag.
	Slowest *Split `json:"slowest,omitempty"`
	// Problem says why it cannot be read.
	Problem string `json:"problem,omitempty"`
	// Paused says that it has read all that it may before the next checkpoint.
	Paused bool `json:"paused,omitempty"`
	// Overrun says that it is paused with more rows at hand than its connector has reported. Lag is then a lower bound:
	// the connector's newer reports wait behind those rows.
	Overrun bool `json:"overrun,omitempty"`
}

// Split is the progress of a part of a source.
type Split struct {
	Name  string    `json:"name"`
	Time  time.Time `json:"time,omitzero"` // the greatest of its rows
	Lag   int64     `json:"lag,omitempty"`
	AtEnd bool      `json:"at_end,omitempty"`
	Idle  bool      `json:"idle,omitempty"`
}

// Step is the state of a timed step in one slice.
type Step struct {
	Block     string    `json:"block"`
	Watermark time.Time `json:"watermark,omitzero"` // less its lateness
	Due       time.Time `json:"due,omitzero"`       // when its next window closes
	Keys      int64     `json:"keys,omitempty"`
	Bytes     int64     `json:"bytes,omitempty"`
}

// Encode returns a message as it travels between a node and the leader, or nil for none.
func Encode[T any](message *T) ([]byte, error) {
	if message == nil {
		return nil, nil
	}
	return json.Marshal(message)
}

// Decode is the inverse of Encode.
func Decode[T any](data []byte) (message *T, err error) {
	if len(data) > 0 {
		err = json.Unmarshal(data, &message)
	}
	return message, err
}
