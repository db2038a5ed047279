package jobs

import (
	"bytes"
	"cmp"
	"compress/flate"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// The ledger holds the rows of ended tasks in compressed blocks that never change. Barn copies its whole state into each
// snapshot, so a task must cost a few bytes and no key of its own.
//
// The name of a block is the latest end in it and the id of its first row; for slices of pipelines, see slices.go.
const (
	blockPrefix                        = "/job/ledger/block/" // by name: a ListJobsResponse, compressed with DEFLATE
	idPrefix                           = "/job/ledger/id/"    // by bucket and name: the block's ids of that bucket
	timePrefix                         = "/job/ledger/time/"  // by name: the timeKey of the earliest submission
	blockOwners service.Table[[]owner] = "/job/ledger/users/" // by name
)

// An entry of the index of ids has 16 bits: the low bits of the id, and a flag on the id of a job that did not succeed.
const (
	bucketBits = 12
	bucketMask = 1<<bucketBits - 1
	failedFlag = 1 << 15
)

type owner struct {
	Name string `json:"name"`
	UID  uint32 `json:"uid"`
}

// jobOf returns the id of a row's record.
func jobOf(row *v1.Job) uint64 { return cmp.Or(row.ArrayId, row.Id) }

// encodeBlock leaves out the spec of a row that belongs to the same job as the row before it.
func encodeBlock(rows []*v1.Job) ([]byte, error) {
	var out bytes.Buffer
	w, err := flate.NewWriter(&out, flate.DefaultCompression)
	for i := 0; err == nil && i < len(rows); i++ {
		row := rows[i]
		spec := row.Spec
		if i > 0 && row.Slice == "" && jobOf(row) == jobOf(rows[i-1]) {
			row.Spec = nil
		}
		var data []byte // concatenated messages are one message with all their rows
		data, err = proto.MarshalOptions{Deterministic: true}.Marshal(&v1.ListJobsResponse{Jobs: rows[i : i+1]})
		if row.Spec = spec; err == nil {
			_, err = w.Write(data)
		}
	}
	if err != nil {
		return nil, err
	}
	err = w.Close()
	return out.Bytes(), err
}

func decodeBlock(block []byte) ([]*v1.Job, error) {
	var all v1.ListJobsResponse
	data, err := io.ReadAll(flate.NewReader(bytes.NewReader(block)))
	if err = cmp.Or(err, proto.Unmarshal(data, &all)); err == nil && (len(all.Jobs) == 0 || all.Jobs[0].Spec == nil) {
		err = errors.New("it has no job")
	}
	if err != nil {
		return nil, errs.E(errs.Corrupt, "read a block of the accounting", "%w", err)
	}
	for i, row := range all.Jobs {
		if row.Spec == nil {
			row.Spec = all.Jobs[i-1].Spec
		}
	}
	return all.Jobs, nil
}

func readBlock(r service.Reader, name string) ([]*v1.Job, error) {
	v, _ := r.Get(blockPrefix + name)
	return decodeBlock(v.Data)
}

// timeKey sorts by time. Times outside the range of UnixNano sort before or after all blocks.
func timeKey(t time.Time) string {
	return key(uint64(max(0, min(t.Sub(time.Unix(0, 0)), math.MaxInt64))))
}

// buckets returns the ids of rows and of their arrays, by bucket.
func buckets(rows []*v1.Job) map[uint64][]uint64 {
	all := map[uint64][]uint64{}
	for _, row := range rows {
		for _, id := range []uint64{jobOf(row), row.Id} {
			if b := id >> bucketBits; row.Slice == "" && !slices.Contains(all[b], id) {
				all[b] = append(all[b], id)
			}
		}
	}
	return all
}

// putBlock stores a block with its indexes. failed are the jobs and arrays that end in it without success.
func putBlock(tx *barn.Tx, block []byte, rows []*v1.Job, failed []uint64) error {
	var users []owner
	first, last := rows[0].Submitted.AsTime(), time.Time{}
	for _, row := range rows {
		if t := row.Submitted.AsTime(); t.Before(first) {
			first = t
		}
		if t := row.Ended.AsTime(); t.After(last) {
			last = t
		}
		if u := (owner{row.User, row.Uid}); !slices.Contains(users, u) {
			users = append(users, u)
		}
	}
	name, ids := timeKey(last)+key(rows[0].Id), buckets(rows)
	if rows[0].Slice != "" {
		name = timeKey(last) + sliceMark[1:] + sliceKey(rows[0])
	}
	for _, bucket := range slices.Sorted(maps.Keys(ids)) {
		var entries []byte
		for _, id := range ids[bucket] {
			entry := uint16(id & bucketMask)
			if slices.Contains(failed, id) {
				entry |= failedFlag
			}
			entries = binary.BigEndian.AppendUint16(entries, entry)
		}
		tx.Put(idPrefix+key(bucket)+name, entries)
	}
	tx.Put(blockPrefix+name, block)
	tx.Put(timePrefix+name, []byte(timeKey(first)))
	return blockOwners.Put(tx, name, users)
}

// AddToLedger stores the rows of ended jobs as one block, without the jobs ever having been in the queue. Benchmarks use it
// to make a long history.
func AddToLedger(tx *barn.Tx, rows []*v1.Job) error {
	block, err := encodeBlock(rows)
	if err != nil {
		return err
	}
	return putBlock(tx, block, rows, nil)
}

func deleteBlock(tx *barn.Tx, name string) error {
	if _, ok := tx.Get(blockPrefix + name); !ok {
		return nil
	}
	rows, err := readBlock(tx, name)
	if err != nil {
		return err
	}
	for _, bucket := range slices.Sorted(maps.Keys(buckets(rows))) {
		tx.Delete(idPrefix + key(bucket) + name)
	}
	for _, row := range rows {
		deleteDetails(tx, row)
	}
	tx.Delete(blockPrefix + name)
	tx.Delete(timePrefix + name)
	blockOwners.Delete(tx, name)
	return nil
}

// eachWith calls fn for each block that has one of the ascending ids, once for each such id.
func eachWith(r service.Reader, ids []uint64, fn func(name string, failed bool)) {
	for i, id := range ids {
		bucket := id >> bucketBits
		if i > 0 && ids[i-1]>>bucketBits == bucket {
			continue
		}
		prefix := idPrefix + key(bucket)
		r.Range(prefix, func(k string, v barn.Value) bool {
			for data := range slices.Chunk(v.Data, 2) {
				entry := binary.BigEndian.Uint16(data)
				if _, ok := slices.BinarySearch(ids, bucket<<bucketBits|uint64(entry&bucketMask)); ok {
					fn(strings.TrimPrefix(k, prefix), entry&failedFlag != 0)
				}
			}
			return true
		})
	}
}

// blocksWith returns the names of the blocks that have one of the ascending ids, oldest first.
func blocksWith(r service.Reader, ids []uint64) (names []string) {
	eachWith(r, ids, func(name string, _ bool) { names = append(names, name) })
	slices.Sort(names)
	return slices.Compact(names)
}

// blocksDuring returns the names of the blocks in which a task ended at since or later and one was submitted until
// the other time, oldest first. A zero until is no limit.
func blocksDuring(v barn.View, since, until time.Time) (names []string) {
	latest := timeKey(until)
	v.RangeFrom(timePrefix+timeKey(since), timePrefix+"~", func(k string, first barn.Value) bool {
		if until.IsZero() || string(first.Data) <= latest {
			names = append(names, strings.TrimPrefix(k, timePrefix))
		}
		return true
	})
	return names
}

// blocksBefore returns the names of up to limit blocks in which all tasks ended before a time.
func blocksBefore(v barn.View, before time.Time, limit int) (names []string) {
	v.RangeFrom(timePrefix, timePrefix+timeKey(before), func(k string, _ barn.Value) bool {
		names = append(names, strings.TrimPrefix(k, timePrefix))
		return len(names) < limit
	})
	return names
}

// findAny is find that also knows the ids that have left the queue. The record of a job in the ledger has only what
// dependencies and checks of ownership need.
//
// Errors: NotFound.
func findAny(r service.Reader, id uint64) (*record, error) {
	if queued, err := find(r, id); !errors.Is(err, errs.NotFound) {
		return queued, err
	}
	var newest string
	var failed bool
	eachWith(r, []uint64{id}, func(name string, flagged bool) { newest, failed = name, failed || flagged })
	if newest == "" {
		return nil, noJob(id)
	}
	rows, err := readBlock(r, newest)
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(rows, func(row *v1.Job) bool { return row.Id == id || row.ArrayId == id })
	if at < 0 {
		return nil, errs.E(errs.Corrupt, "read the accounting", "block %s lacks job %d", newest, id)
	}
	row := rows[at]
	if jobOf(row) != id {
		return findAny(r, jobOf(row))
	}
	return &record{
		ID: id, User: row.User, UID: row.Uid, Spec: row.Spec, Submitted: row.Submitted.AsTime(), Ended: row.Ended.AsTime(),
		Started: true, Failed: failed,
	}, nil
}
