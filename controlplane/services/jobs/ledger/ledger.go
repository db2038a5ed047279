// Package ledger stores the accounting rows of finished jobs and slices in immutable compressed blocks. Barn copies
// its entire state into every snapshot, so a finished task must cost only a few bytes and must not need its own key.
//
// It owns the keys below /job/ledger/, and promises that a lookup by ID, time or user reads only the blocks that can
// match. Put and Delete are deterministic, so command handlers may call them.
//
// It never reads the queue or checks permissions. Package jobs decides when rows move here, and who may see them.
package ledger

import (
	"bytes"
	"cmp"
	"compress/flate"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
)

// A block's name starts with the latest end time in the block. For a block of jobs, the ID of the first row follows.
// For a block of pipeline slices, sliceMark and the SliceKey of the first row follow.
const (
	blockPrefix                     = "/job/ledger/block/" // by block name: a ListJobsResponse, compressed with DEFLATE
	idPrefix                        = "/job/ledger/id/"    // by bucket and block name: the block's job IDs that fall into that bucket
	timePrefix                      = "/job/ledger/time/"  // by block name: the timeKey of the block's earliest submission
	blockOwners barn.Table[[]Owner] = "/job/ledger/users/" // by block name
)

// sliceMark appears in the name of every block that holds slices.
const sliceMark = "/slice/"

// An entry in the ID index is 16 bits wide. It holds the low bits of a job ID, and a flag that is set if the job did
// not succeed.
const (
	bucketBits = 12
	bucketMask = 1<<bucketBits - 1
	failedFlag = 1 << 15
)

// Owner is a user who has rows in a block.
type Owner struct {
	Name string `json:"name"`
	UID  uint32 `json:"uid"`
}

// RecordID returns the ID of the record that a row belongs to: the array's ID for an element, and otherwise the
// job's ID.
func RecordID(row *v1.Job) uint64 { return cmp.Or(row.ArrayId, row.Id) }

// Encode encodes and compresses rows. If a row belongs to the same job or array as the previous row and has the same
// spec, the spec is omitted to save space.
func Encode(rows []*v1.Job) ([]byte, error) {
	var out bytes.Buffer
	w, err := flate.NewWriter(&out, flate.DefaultCompression)
	for i := 0; err == nil && i < len(rows); i++ {
		row := rows[i]
		spec := row.Spec
		if i > 0 && row.Slice == "" && RecordID(row) == RecordID(rows[i-1]) && proto.Equal(spec, rows[i-1].Spec) {
			row.Spec = nil
		}
		var data []byte // concatenated protobuf messages decode as one message with all the rows
		data, err = proto.MarshalOptions{Deterministic: true}.Marshal(&v1.ListJobsResponse{Jobs: rows[i : i+1]})
		row.Spec = spec
		if err == nil {
			_, err = w.Write(data)
		}
	}
	if err != nil {
		return nil, err
	}
	err = w.Close()
	return out.Bytes(), err
}

// Decode is the inverse of Encode. It returns at least one row.
//
// Errors: Corrupt.
func Decode(block []byte) ([]*v1.Job, error) {
	var all v1.ListJobsResponse
	data, err := io.ReadAll(flate.NewReader(bytes.NewReader(block)))
	if err = cmp.Or(err, proto.Unmarshal(data, &all)); err == nil && (len(all.Jobs) == 0 || all.Jobs[0].Spec == nil) {
		err = errors.New("the block contains no jobs")
	}
	if err != nil {
		return nil, errs.E(errs.Corrupt, "read accounting block", "%w", err)
	}
	for i, row := range all.Jobs {
		if row.Spec == nil {
			row.Spec = all.Jobs[i-1].Spec
		}
	}
	return all.Jobs, nil
}

// Read returns the rows of a stored block.
func Read(r barn.Reader, name string) ([]*v1.Job, error) {
	v, _ := r.Get(blockPrefix + name)
	return Decode(v.Data)
}

// Owners returns the users who have rows in a block, without reading the block.
func Owners(r barn.Reader, name string) ([]Owner, error) {
	users, _, err := blockOwners.Get(r, name)
	return users, err
}

// HoldsSlices reports whether the block with the given name holds pipeline slices instead of jobs.
func HoldsSlices(name string) bool { return strings.Contains(name, sliceMark) }

// SliceKey returns a unique key for a slice's row. The keys sort by end time.
func SliceKey(row *v1.Job) string {
	return timeKey(row.Ended.AsTime()) + row.Run + "/" + row.Slice + "/" + numberKey(uint64(row.Restarts))
}

// numberKey returns a key component that sorts by n.
func numberKey(n uint64) string { return fmt.Sprintf("%016x/", n) }

// timeKey returns a key that sorts by time. Times outside the range of UnixNano sort before or after all blocks.
func timeKey(t time.Time) string {
	return numberKey(uint64(max(0, min(t.Sub(time.Unix(0, 0)), math.MaxInt64))))
}

// buckets returns the IDs of the rows and of their arrays, grouped by bucket.
func buckets(rows []*v1.Job) map[uint64][]uint64 {
	all := map[uint64][]uint64{}
	for _, row := range rows {
		for _, id := range []uint64{RecordID(row), row.Id} {
			if b := id >> bucketBits; row.Slice == "" && !slices.Contains(all[b], id) {
				all[b] = append(all[b], id)
			}
		}
	}
	return all
}

// Put stores a block and its index entries. failed lists the jobs and arrays that end unsuccessfully in this
// block.
func Put(tx *barn.Tx, block []byte, rows []*v1.Job, failed []uint64) error {
	var users []Owner
	first, last := rows[0].Submitted.AsTime(), time.Time{}
	for _, row := range rows {
		if t := row.Submitted.AsTime(); t.Before(first) {
			first = t
		}
		if t := row.Ended.AsTime(); t.After(last) {
			last = t
		}
		if u := (Owner{row.User, row.Uid}); !slices.Contains(users, u) {
			users = append(users, u)
		}
	}
	name, ids := timeKey(last)+numberKey(rows[0].Id), buckets(rows)
	if rows[0].Slice != "" {
		name = timeKey(last) + sliceMark[1:] + SliceKey(rows[0])
	}
	for bucket, members := range mapsx.Sorted(ids) {
		var entries []byte
		for _, id := range members {
			entry := uint16(id & bucketMask)
			if slices.Contains(failed, id) {
				entry |= failedFlag
			}
			entries = binary.BigEndian.AppendUint16(entries, entry)
		}
		tx.Put(idPrefix+numberKey(bucket)+name, entries)
	}
	tx.Put(blockPrefix+name, block)
	tx.Put(timePrefix+name, []byte(timeKey(first)))
	return blockOwners.Put(tx, name, users)
}

// Add stores the rows of finished jobs as one block, bypassing the queue. Benchmarks use it to create a long
// history.
func Add(tx *barn.Tx, rows []*v1.Job) error {
	block, err := Encode(rows)
	if err != nil {
		return err
	}
	return Put(tx, block, rows, nil)
}

// Delete removes a block and its index entries, and returns the block's rows. It does nothing if the block does not
// exist.
func Delete(tx *barn.Tx, name string) ([]*v1.Job, error) {
	if _, ok := tx.Get(blockPrefix + name); !ok {
		return nil, nil
	}
	rows, err := Read(tx, name)
	if err != nil {
		return nil, err
	}
	for _, bucket := range slices.Sorted(maps.Keys(buckets(rows))) {
		tx.Delete(idPrefix + numberKey(bucket) + name)
	}
	tx.Delete(blockPrefix + name)
	tx.Delete(timePrefix + name)
	blockOwners.Delete(tx, name)
	return rows, nil
}
