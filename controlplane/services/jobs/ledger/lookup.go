package ledger

import (
	"encoding/binary"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// eachBlockWithID calls fn once for each occurrence of one of the IDs in a block. ids must be in ascending order.
func eachBlockWithID(r barn.Reader, ids []uint64, fn func(name string, failed bool)) {
	for i, id := range ids {
		bucket := id >> bucketBits
		if i > 0 && ids[i-1]>>bucketBits == bucket {
			continue
		}
		prefix := idPrefix + numberKey(bucket)
		for k, v := range barn.Scan(r, prefix) {
			for data := range slices.Chunk(v.Data, 2) {
				entry := binary.BigEndian.Uint16(data)
				if _, ok := slices.BinarySearch(ids, bucket<<bucketBits|uint64(entry&bucketMask)); ok {
					fn(strings.TrimPrefix(k, prefix), entry&failedFlag != 0)
				}
			}
		}
	}
}

// BlocksWithIDs returns the names of the blocks that contain any of the IDs, oldest first. ids must be in ascending
// order.
func BlocksWithIDs(r barn.Reader, ids []uint64) (names []string) {
	eachBlockWithID(r, ids, func(name string, _ bool) { names = append(names, name) })
	slices.Sort(names)
	return slices.Compact(names)
}

// BlocksDuring returns the names of the blocks that overlap the period from since to until inclusive, oldest first.
// A block spans from its earliest submission to its latest end. A zero until means no limit.
func BlocksDuring(v barn.View, since, until time.Time) (names []string) {
	latest := timeKey(until)
	v.RangeFrom(timePrefix+timeKey(since), timePrefix+"~", func(k string, first barn.Value) bool {
		if until.IsZero() || string(first.Data) <= latest {
			names = append(names, strings.TrimPrefix(k, timePrefix))
		}
		return true
	})
	return names
}

// BlocksBefore returns the names of up to limit blocks in which all tasks ended before the given time.
func BlocksBefore(v barn.View, before time.Time, limit int) (names []string) {
	v.RangeFrom(timePrefix, timePrefix+timeKey(before), func(k string, _ barn.Value) bool {
		names = append(names, strings.TrimPrefix(k, timePrefix))
		return len(names) < limit
	})
	return names
}

// HasSlices reports whether any block holds pipeline slices.
func HasSlices(r barn.Reader) (found bool) {
	r.Range(timePrefix, func(name string, _ barn.Value) bool {
		found = HoldsSlices(name)
		return !found
	})
	return found
}

// Find looks up a job, array or array element by ID. It returns a row from the newest block that contains the ID,
// and whether the ID is marked as failed. row is nil if no block contains the ID.
func Find(r barn.Reader, id uint64) (row *v1.Job, failed bool, err error) {
	var newest string
	eachBlockWithID(r, []uint64{id}, func(name string, flagged bool) { newest, failed = name, failed || flagged })
	if newest == "" {
		return nil, false, nil
	}
	rows, err := Read(r, newest)
	if err != nil {
		return nil, false, err
	}
	i := slices.IndexFunc(rows, func(row *v1.Job) bool { return row.Id == id || row.ArrayId == id })
	if i < 0 {
		return nil, false, errs.E(errs.Corrupt, "read accounting", "block %s does not contain job %d", newest, id)
	}
	return rows[i], failed, nil
}
