// Package checkpoint defines the checkpoint protocol of a streaming run: the messages between the slices and their
// coordinator, and the state that a checkpoint commits. The coordinator is the cluster's leader or, for a local run,
// the local process. Both apply the rules in this package.
//
// A checkpoint proceeds as follows:
//
//  1. When the interval has passed, a slice that has changes requests a checkpoint in its Status.
//  2. The coordinator orders a cut. Each source pauses between two rows and emits a barrier, which follows its rows
//     through the slices.
//  3. At the barrier, each slice stores its changed state and its outputs as blobs, and sends a Report.
//  4. The coordinator commits the reports of all slices atomically.
//  5. Publishers deliver the committed outputs to their sinks, in order.
//
// The protocol maintains two invariants:
//   - The committed source positions, step state and output parts all belong to the same cut.
//   - A sink receives only committed parts, in publication order. The exception is an at-least-once sink, which
//     receives rows immediately. A publication holds all of the sink's parts of a checkpoint, or none.
//
// A slice can fail after it has stored its blobs but before the other slices have stored theirs. Using its report
// alone would mix two cuts, and rows would be lost or counted twice. So nothing before step 4 has any effect after a
// failure: the next attempt starts from the last committed checkpoint. Stream.Commit accepts only reports for the
// next checkpoint number, and the leader also rejects reports from an older epoch.
//
// A publisher can fail after its sink has accepted a publication but before the Receipt is committed. The
// publication stays at the head of its queue until then, so it is offered again with the same number and parts. An
// exactly-once sink records that number with the rows and ignores the repeat.
//
// The coordinator can fail between steps 1 and 4. It keeps the checkpoint in progress only in memory (see Round).
// Every message carries complete state rather than a delta, so it is safe to repeat, and the messages are simply
// sent again to the next coordinator.
package checkpoint

import (
	"encoding/json"
	"time"
)

// Blob identifies stored content by its digest.
type Blob struct {
	Digest string `json:"digest"`
	Size   int64  `json:"size"`
}

// Part is the data that one slice wrote to one output between two cuts.
type Part struct {
	Block string `json:"block"`
	Blob
	Rows   int64 `json:"rows"`
	Header int64 `json:"header,omitempty"` // length in bytes of the header that every part starts with
	// Replaces marks the first part of a keyed sink after --reread. It may have no rows. The publication that has it
	// replaces the sink's rows.
	Replaces bool `json:"replaces,omitempty"`
}

// SliceState is the checkpointed state of one slice.
type SliceState struct {
	Slice  string `json:"slice"`
	Copy   int    `json:"copy,omitempty"`
	Copies int    `json:"copies,omitempty"`
	// Blocks lists the slice's stateful blocks.
	Blocks   []string `json:"blocks,omitempty"`
	Segments []Blob   `json:"segments,omitempty"` // oldest first
}

// Report is a slice's contribution to checkpoint N. The blobs that it references have already been stored.
type Report struct {
	N uint64 `json:"n"`
	SliceState
	Parts []Part `json:"parts,omitempty"`
	// Counts holds the counts since the previous checkpoint, by block.
	Counts map[string]Count `json:"counts,omitempty"`
	Tables Tables           `json:"tables,omitzero"`
	// StoreTime is how long the slice took to write and store its blobs.
	StoreTime time.Duration `json:"storing,omitempty"`
	// SourcesStopped is true if the slice's sources had stopped permanently before the cut.
	SourcesStopped bool `json:"quiet,omitempty"`
	// Rereading is true until the slice's sources have delivered the rows for all replacements; see Part.Replaces.
	Rereading bool `json:"rereading,omitempty"`
}

// Start is the checkpoint that a slice resumes from.
type Start struct {
	ID     string       `json:"id"`
	N      uint64       `json:"n"`
	Slices []SliceState `json:"slices,omitempty"`
	// Dropped lists the blocks that start without their stored state.
	Dropped []string `json:"dropped,omitempty"`
	// Replaced lists the IDs of abandoned streams that this stream replaces. Sources release the external resources
	// of those streams, such as replication slots.
	Replaced []string `json:"replaced,omitempty"`
	// ReleaseOnly makes the sources exit after they have released those resources.
	ReleaseOnly bool `json:"release_only,omitempty"`
	// Rereading is as in Stream.
	Rereading bool `json:"rereading,omitempty"`
}

// Order holds the coordinator's current instructions to a slice.
type Order struct {
	Cut       uint64 `json:"cut,omitempty"`
	Committed uint64 `json:"committed,omitempty"`
	// StoreTime is the longest store time among the reports of checkpoint Committed.
	StoreTime time.Duration `json:"storing,omitempty"`
	// Stop makes the sources stop reading. With Drain, they also signal the end of their input, so that all windows
	// close.
	Stop  bool `json:"stop,omitempty"`
	Drain bool `json:"drain,omitempty"`
	// CatchUp delays the cut until the sources of changes have caught up. See Stream.Reopen.
	CatchUp bool `json:"catch_up,omitempty"`
	// Finished is true once the run's final checkpoint is committed. A publisher then exits when it has nothing left to
	// publish.
	Finished bool `json:"over,omitempty"`
	// Published is the number of the last publication that the sink has confirmed. Publish is the next publication
	// to deliver.
	Published uint64       `json:"published,omitempty"`
	Publish   *Publication `json:"publish,omitempty"`
	// MayRefuse is true if the publisher can answer Publish with Status.Refused.
	MayRefuse bool `json:"may_refuse,omitempty"`
}

// Publication is a group of committed parts that are delivered to a sink together.
type Publication struct {
	Number     uint64 `json:"number"`     // starts at 1 for each output
	Checkpoint uint64 `json:"checkpoint"` // checkpoint of the last part
	Parts      []Part `json:"parts"`
	// Offset is the total size in bytes of the earlier publications, counting the header only once. It is set only
	// in an Order.
	Offset int64 `json:"offset,omitempty"`
	// Members replaces Parts in the Order for a sink group. See Stream.Next.
	Members []Publication `json:"members,omitempty"`
}

// Receipt confirms that a sink has received a publication.
type Receipt struct {
	Block  string `json:"block"`
	Number uint64 `json:"number"`
	// Refused counts the rows that the external system rejected. Receipt.DeadLetters holds those rows, for the sink's
	// dead-letter output.
	Refused     Count `json:"refused,omitzero"`
	DeadLetters *Part `json:"letters,omitempty"`
	// Members holds a receipt for each of Publication.Members. Apart from it, only Number is then set.
	Members []Receipt `json:"members,omitempty"`
}

// Status is the progress that a slice reports between checkpoints.
type Status struct {
	// Requested is the number of the checkpoint that the slice requests.
	Requested uint64   `json:"wants,omitempty"`
	Sources   []Source `json:"sources,omitempty"`
	Steps     []Step   `json:"steps,omitempty"`
	// Busy is the time that the slice has spent running steps since it started, averaged over its workers.
	Busy time.Duration `json:"busy,omitempty"`
	// Refused is the checkpoint of a publication that the publisher will not deliver again, and wants reopened.
	Refused uint64 `json:"refused,omitempty"`
	// Problem describes what a publisher or sink is waiting for.
	Problem string `json:"problem,omitempty"`
}

// Source is the progress of a streaming source in one slice.
type Source struct {
	Block  string `json:"block"`
	Lag    int64  `json:"lag,omitempty"` // total over all splits, in the connector's unit
	Splits int    `json:"splits,omitempty"`
	// Slowest is the split that holds back the watermark or, if there is none, the split with the most lag.
	Slowest *Split `json:"slowest,omitempty"`
	// Problem is the reason why the source cannot be read.
	Problem string `json:"problem,omitempty"`
	// Paused is true if the source has read as much as it is allowed to before the next checkpoint.
	Paused bool `json:"paused,omitempty"`
	// Overrun is true if the source is paused and has more rows queued than the lag that its connector last
	// reported. The real lag is then at least Lag and may be higher, because the connector's newer reports are stuck
	// in the queue behind those rows.
	Overrun bool `json:"overrun,omitempty"`
}

// Split is the progress of one split of a source.
type Split struct {
	Name  string    `json:"name"`
	Time  time.Time `json:"time,omitzero"` // greatest event time of the split's rows
	Lag   int64     `json:"lag,omitempty"`
	AtEnd bool      `json:"at_end,omitempty"`
	Idle  bool      `json:"idle,omitempty"`
}

// Step is the status of a timed step in one slice.
type Step struct {
	Block     string    `json:"block"`
	Watermark time.Time `json:"watermark,omitzero"` // with the step's allowed lateness subtracted
	Due       time.Time `json:"due,omitzero"`       // when the step's next window closes
	Keys      int64     `json:"keys,omitempty"`
	Bytes     int64     `json:"bytes,omitempty"`
}

// Encode serializes a message for transfer between a node and the leader. It returns nil if message is nil.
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
