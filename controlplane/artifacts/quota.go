package artifacts

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/units"
)

const (
	// usagePrefix is the key prefix for the total size of the blobs that each herd owns.
	usagePrefix = "/blobsum/herd/"
	// usageTrackedKey exists once these totals are being maintained. They are initialized by the first blob change
	// at state version 3.
	usageTrackedKey = "/blobsum/kept"
)

// StoredBytes returns the total size of the registered blobs of each herd that owns any.
func StoredBytes(r barn.Reader) (map[string]int64, error) {
	sums := map[string]int64{}
	var err error
	if _, tracked := r.Get(usageTrackedKey); tracked {
		for herd := range barn.Names(r, usagePrefix) {
			if sums[herd], err = readUsage(r, herd); err != nil {
				break
			}
		}
		return sums, err
	}
	all, err := Blobs(r)
	for _, b := range all {
		for _, herd := range b.Herds {
			sums[herd] += b.Size
		}
	}
	return sums, err
}

func readUsage(r barn.Reader, herd string) (int64, error) {
	v, ok := r.Get(usagePrefix + herd)
	if !ok {
		return 0, nil
	}
	n, err := strconv.ParseInt(string(v.Data), 10, 64)
	if err != nil {
		return 0, errs.E(errs.Corrupt, "read stored bytes", "%w", err).WithField(herd)
	}
	return n, nil
}

// addUsage adds size to the total of each given herd. It must be called before the blob's record is changed.
func addUsage(tx *barn.Tx, size int64, herds ...string) error {
	if !tx.Has(feature.StorageQuotas) {
		return nil
	}
	put := func(herd string, sum int64) {
		if sum == 0 {
			tx.Delete(usagePrefix + herd)
		} else {
			tx.Put(usagePrefix+herd, strconv.AppendInt(nil, sum, 10))
		}
	}
	if _, tracked := tx.Get(usageTrackedKey); !tracked {
		sums, err := StoredBytes(tx)
		if err != nil {
			return err
		}
		for herd, size := range mapsx.Sorted(sums) {
			put(herd, size)
		}
		tx.Put(usageTrackedKey, []byte("{}"))
	}
	for _, herd := range herds {
		sum, err := readUsage(tx, herd)
		if err != nil {
			return err
		}
		put(herd, sum+size)
	}
	return nil
}

// remove deletes the record of a blob.
func remove(tx *barn.Tx, digest string) error {
	b, ok, err := Lookup(tx, digest)
	if err != nil || !ok {
		return err
	}
	if err := addUsage(tx, -b.Size, b.Herds...); err != nil {
		return err
	}
	tx.Delete(blobPrefix + digest)
	return nil
}

// Disown removes a herd from the owners of all blobs. It is for command handlers, from state version 3 on.
func Disown(tx *barn.Tx, herd string) error {
	if err := addUsage(tx, 0); err != nil {
		return err
	}
	var err error
	quoted := []byte(strconv.Quote(herd))
	tx.Range(blobPrefix, func(key string, v barn.Value) bool {
		if !bytes.Contains(v.Data, quoted) {
			return true
		}
		var b Blob
		if err = json.Unmarshal(v.Data, &b); err == nil && b.OwnedBy(herd) {
			b.Herds = slices.DeleteFunc(b.Herds, func(h string) bool { return h == herd })
			err = barn.Put(tx, key, b)
		}
		return err == nil
	})
	tx.Delete(usagePrefix + herd)
	return errs.Wrap("disown blobs", err)
}

// Reserve reserves space for a blob in a herd's storage quota. The caller must call release after the upload.
// Uploads in progress count with their full size, and interrupted uploads with the bytes received so far. A quota of
// 0 means no limit.
//
// Errors: errs.Exhausted.
func (s *Store) Reserve(ctx context.Context, herd, digest string, size, quota int64) (release func(), err error) {
	if quota == 0 {
		return func() {}, nil
	}
	s.quotaMu.Lock()
	defer s.quotaMu.Unlock()
	v, err := s.cfg.Barn.View(ctx, barn.Stale) // under the lock, so that the view includes every blob whose reservation was released
	if err != nil {
		return nil, err
	}
	if b, _, err := Lookup(v, digest); err != nil || b.OwnedBy(herd) && size == b.Size {
		return func() {}, err
	}
	stored, err := StoredBytes(v)
	if err != nil {
		return nil, err
	}
	inFlight, err := s.disk.partialSizes(herd)
	if err != nil {
		return nil, err
	}
	for r := range s.reserved {
		switch {
		case r.herd != herd:
		case r.digest == "":
			stored[herd] += r.size
		default:
			inFlight[r.digest] = max(inFlight[r.digest], r.size)
		}
	}
	for d, herds := range s.temporary {
		if p, ok := herds[herd]; ok && !registeredIn(v, d) {
			inFlight[d] = max(inFlight[d], p.size)
		}
	}
	for _, u := range s.scratch {
		stored[u.herd] += u.bytes
	}
	delete(inFlight, digest)
	used := stored[herd]
	for _, n := range inFlight {
		used += n
	}
	if size > quota-used {
		return nil, errs.E(errs.Exhausted, "store blob", "herd %s uses %s of its %s storage quota, and cannot store another %s",
			herd, units.HumanSize(used), units.HumanSize(quota), units.HumanSize(size)).
			WithHint("delete runs with `runink delete`, which frees their files within about an hour, or ask an operator to raise the quota: runink herd put %s --stored SIZE", herd)
	}
	r := &reservation{herd, digest, max(size, 0)}
	s.reserved[r] = true
	return func() {
		s.quotaMu.Lock()
		defer s.quotaMu.Unlock()
		delete(s.reserved, r)
	}, nil
}

// trackTemporary counts a temporary blob towards its herd's quota until the blob is adopted or expires.
func (s *Store) trackTemporary(herd, digest string, size int64) {
	s.quotaMu.Lock()
	defer s.quotaMu.Unlock()
	mapsx.Inner(s.temporary, digest)[herd] = temporaryUsage{size, time.Now().Add(s.TemporaryTTL())}
}

type temporaryUsage struct {
	size  int64
	until time.Time
}

// untrackTemporary stops counting a temporary blob after it has been registered or unregistered.
func (s *Store) untrackTemporary(digest string) {
	s.quotaMu.Lock()
	defer s.quotaMu.Unlock()
	delete(s.temporary, digest)
}

func (s *Store) expireTemporary(now time.Time) {
	s.quotaMu.Lock()
	defer s.quotaMu.Unlock()
	maps.DeleteFunc(s.temporary, func(_ string, herds map[string]temporaryUsage) bool {
		maps.DeleteFunc(herds, func(_ string, p temporaryUsage) bool { return !p.until.After(now) })
		return len(herds) == 0
	})
}

type reservation struct {
	herd, digest string
	size         int64
}

// partialSizes returns the number of bytes received for each of a herd's unfinished uploads, by digest.
func (d *disk) partialSizes(herd string) (map[string]int64, error) {
	const op = "list unfinished uploads"
	entries, err := os.ReadDir(filepath.Join(d.dir, "partial"))
	if err != nil {
		return nil, errs.E(errs.Unavailable, op, "%w", err)
	}
	sizes := map[string]int64{}
	for _, e := range entries {
		hex, ok := strings.CutSuffix(e.Name(), "."+herd)
		if !ok {
			continue
		}
		if info, err := e.Info(); err == nil {
			sizes["sha256:"+hex] = info.Size()
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, errs.E(errs.Unavailable, op, "%w", err)
		}
	}
	return sizes, nil
}
