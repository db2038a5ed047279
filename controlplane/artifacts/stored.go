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
	"github.com/runink/runink/internal/overview"
)

const (
	// storedPrefix has, by herd, the bytes of the blobs that it owns.
	storedPrefix = "/blobsum/herd/"
	// summedKey says that these sums are kept. The first change of a blob at state version 3 makes them.
	summedKey = "/blobsum/kept"
)

// Stored returns the bytes of the registered blobs of each herd that has some.
func Stored(r Reader) (map[string]int64, error) {
	sums := map[string]int64{}
	var err error
	if _, kept := r.Get(summedKey); kept {
		r.Range(storedPrefix, func(key string, _ barn.Value) bool {
			sums[key[len(storedPrefix):]], err = sumOf(r, key[len(storedPrefix):])
			return err == nil
		})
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

func sumOf(r Reader, herd string) (int64, error) {
	v, ok := r.Get(storedPrefix + herd)
	if !ok {
		return 0, nil
	}
	n, err := strconv.ParseInt(string(v.Data), 10, 64)
	if err != nil {
		return 0, errs.E(errs.Corrupt, "read stored bytes", "%w", err).WithField(herd)
	}
	return n, nil
}

// charge adds to the sums of herds. It is called before the blob's record changes.
func charge(tx *barn.Tx, size int64, herds ...string) error {
	if tx.StateVersion() < 3 {
		return nil
	}
	put := func(herd string, sum int64) {
		if sum == 0 {
			tx.Delete(storedPrefix + herd)
		} else {
			tx.Put(storedPrefix+herd, strconv.AppendInt(nil, sum, 10))
		}
	}
	if _, kept := tx.Get(summedKey); !kept {
		sums, err := Stored(tx)
		if err != nil {
			return err
		}
		for _, herd := range slices.Sorted(maps.Keys(sums)) {
			put(herd, sums[herd])
		}
		tx.Put(summedKey, []byte("{}"))
	}
	for _, herd := range herds {
		sum, err := sumOf(tx, herd)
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
	if err := charge(tx, -b.Size, b.Herds...); err != nil {
		return err
	}
	tx.Delete(blobPrefix + digest)
	return nil
}

// Disown takes a herd out of the owners of all blobs. It is for handlers, from state version 3 on.
func Disown(tx *barn.Tx, herd string) error {
	if err := charge(tx, 0); err != nil {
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
			var data []byte
			data, err = json.Marshal(b)
			tx.Put(key, data)
		}
		return err == nil
	})
	tx.Delete(storedPrefix + herd)
	return errs.Wrap("disown blobs", err)
}

// Reserve makes room for a blob in a herd's quota of stored bytes, until release is called after its upload. Uploads in
// progress count with their whole size, and those that broke off with what has arrived. A quota of 0 is no limit.
//
// Errors: errs.Exhausted.
func (s *Store) Reserve(ctx context.Context, herd, digest string, size, quota int64) (release func(), err error) {
	if quota == 0 {
		return func() {}, nil
	}
	s.reserving.Lock()
	defer s.reserving.Unlock()
	v, err := s.cfg.Barn.View(ctx, barn.Stale) // under the lock, so that it has each blob whose room was released
	if err != nil {
		return nil, err
	}
	if b, _, err := Lookup(v, digest); err != nil || b.OwnedBy(herd) && size == b.Size {
		return func() {}, err
	}
	stored, err := Stored(v)
	if err != nil {
		return nil, err
	}
	coming, err := s.disk.unfinished(herd)
	if err != nil {
		return nil, err
	}
	for r := range s.reserved {
		switch {
		case r.herd != herd:
		case r.digest == "":
			stored[herd] += r.size
		default:
			coming[r.digest] = max(coming[r.digest], r.size)
		}
	}
	for d, herds := range s.passed {
		if p, ok := herds[herd]; ok && !registeredIn(v, d) {
			coming[d] = max(coming[d], p.size)
		}
	}
	delete(coming, digest)
	used := stored[herd]
	for _, n := range coming {
		used += n
	}
	if size > quota-used {
		return nil, errs.E(errs.Exhausted, "store blob", "herd %s stores %s of its quota of %s, and %s more do not fit",
			herd, overview.Size(used), overview.Size(quota), overview.Size(size)).
			WithHint("delete runs with `runink delete`, which frees their files within about an hour, or ask an operator to raise it: runink herd put %s --stored SIZE", herd)
	}
	r := &reservation{herd, digest, max(size, 0)}
	s.reserved[r] = true
	return func() {
		s.reserving.Lock()
		defer s.reserving.Unlock()
		delete(s.reserved, r)
	}, nil
}

// countPassed has a passing blob count in its herd's quota until it is adopted or removed.
func (s *Store) countPassed(herd, digest string, size int64) {
	s.reserving.Lock()
	defer s.reserving.Unlock()
	if s.passed[digest] == nil {
		s.passed[digest] = map[string]passed{}
	}
	s.passed[digest][herd] = passed{size, time.Now().Add(s.PassingFor())}
}

type passed struct {
	size  int64
	until time.Time
}

// adopted ends countPassed for a blob that is registered, or was.
func (s *Store) adopted(digest string) {
	s.reserving.Lock()
	defer s.reserving.Unlock()
	delete(s.passed, digest)
}

func (s *Store) expirePassed(now time.Time) {
	s.reserving.Lock()
	defer s.reserving.Unlock()
	maps.DeleteFunc(s.passed, func(_ string, herds map[string]passed) bool {
		maps.DeleteFunc(herds, func(_ string, p passed) bool { return !p.until.After(now) })
		return len(herds) == 0
	})
}

type reservation struct {
	herd, digest string
	size         int64
}

// unfinished returns how much has arrived of a herd's uploads, by digest.
func (d *disk) unfinished(herd string) (map[string]int64, error) {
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
