package artifacts

import (
	"context"
	"encoding/base64"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
)

// A slice on a node without a disk keeps its temporary files in the S3 store, as scratch objects. Barn does not know
// them. An object's name contains its owner, which is the slice's attempt, and the leader deletes the objects of
// owners that have ended.

// scratchPrefix sorts after the names of all other objects, so a listing that starts there has only scratch objects.
const scratchPrefix = "scratch/"

func scratchName(owner, suffix string) string {
	return scratchPrefix + base64.RawURLEncoding.EncodeToString([]byte(owner)) + "." + suffix
}

func scratchOwner(name string) (owner string, ok bool) {
	rest, hasPrefix := strings.CutPrefix(name, scratchPrefix)
	encoded, _, hasSuffix := strings.Cut(rest, ".")
	text, err := base64.RawURLEncoding.DecodeString(encoded)
	return string(text), hasPrefix && hasSuffix && err == nil
}

// scratchUsage is what an owner has stored during this leader's term.
type scratchUsage struct {
	herd  string
	sizes map[int64]int64 // by object
	bytes int64
}

// KeepsScratch reports whether new slices can keep temporary files in the S3 store.
func KeepsScratch(v barn.View) (bool, error) {
	set, _, err := ReadSetting(v)
	return set.writesObjects() && !set.Inherited, err
}

// HasScratchOwners reports whether the leader knows of a running slice with scratch objects.
func (s *Store) HasScratchOwners() bool {
	s.quotaMu.Lock()
	defer s.quotaMu.Unlock()
	return len(s.scratch) > 0
}

// ScratchSize returns the bytes with which an object counts towards its herd's quota.
func (s *Store) ScratchSize(owner string, object int64) int64 {
	s.quotaMu.Lock()
	defer s.quotaMu.Unlock()
	if u := s.scratch[owner]; u != nil {
		return u.sizes[object]
	}
	return 0
}

// SignScratch signs a request for one of an owner's objects, and counts an upload towards the herd's quota. It must be
// called on the leader.
//
// Errors: errs.Exhausted if the cluster no longer has an S3 store, or the owner has too many objects.
func (s *Store) SignScratch(ctx context.Context, v barn.View, owner, herd string, req *apiv1.SignScratchRequest) (*apiv1.SignedRequest, error) {
	b, set, err := s.Bucket(v)
	if err != nil {
		return nil, err
	}
	if b == nil || set.Inherited {
		return nil, errs.E(errs.Exhausted, opScratch, "the node has no disk, and the cluster no longer has an S3 store of its own").
			WithHint("run the pipeline again with more memory in @requires, or on a node with a disk")
	}
	var signed bucket.Request
	switch name := scratchName(owner, strconv.FormatInt(req.Object, 10)); req.Method {
	case http.MethodPut:
		if err := s.addScratch(owner, herd, req.Object, req.Size); err != nil {
			return nil, err
		}
		signed, err = b.SignPut(ctx, bucket.Object{Name: name, Size: req.Size, SHA256: bucket.Unsigned}) // The slice authenticates the content.
	case http.MethodDelete:
		s.removeScratch(owner, req.Object)
		signed, err = b.SignDelete(ctx, name)
	default:
		signed, err = b.SignGet(ctx, name)
	}
	return toSignedRequest(signed), err
}

const opScratch = "keep temporary files"

// maxScratchObjects limits the leader's memory for one owner.
const maxScratchObjects = 1 << 18

// addScratch never lowers the size of an object, because a signed upload need not happen.
func (s *Store) addScratch(owner, herd string, object, size int64) error {
	s.quotaMu.Lock()
	defer s.quotaMu.Unlock()
	u := s.scratchOf(owner)
	if len(u.sizes) == maxScratchObjects {
		return errs.E(errs.Exhausted, opScratch, "the slice has %d objects in the S3 store", maxScratchObjects).WithHint("raise memory in @requires, which makes them larger")
	}
	size = max(size, u.sizes[object])
	u.herd = herd
	u.bytes += size - u.sizes[object]
	u.sizes[object] = size
	return nil
}

func (s *Store) removeScratch(owner string, object int64) {
	s.quotaMu.Lock()
	defer s.quotaMu.Unlock()
	u := s.scratchOf(owner)
	u.bytes -= u.sizes[object]
	delete(u.sizes, object)
}

// scratchOf needs s.quotaMu.
func (s *Store) scratchOf(owner string) *scratchUsage {
	if s.scratch[owner] == nil {
		s.scratch[owner] = &scratchUsage{sizes: map[int64]int64{}}
	}
	return s.scratch[owner]
}

// IsRunning reports whether the owner of scratch objects may still need them.
type IsRunning func(v barn.View, owner string) (bool, error)

// SweepScratch deletes the scratch objects of owners that have ended. It runs on the leader, until ctx is cancelled.
//
// It lists the objects when a known owner has ended, and every checkInterval for uploads that have outlasted theirs.
func (s *Store) SweepScratch(ctx context.Context, isRunning IsRunning) error {
	var listAt time.Time
	return s.sweepLoop(ctx, "failed to delete temporary files from the S3 store", func() error {
		v, err := s.cfg.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		anyEnded, err := s.forgetEndedOwners(v, isRunning)
		if anyEnded {
			listAt = time.Time{}
		}
		if err != nil || time.Now().Before(listAt) {
			return err
		}
		b, set, err := s.Bucket(v)
		if err != nil || b == nil || set.Inherited {
			return err
		}
		for after := scratchPrefix; after != "" && err == nil; {
			after, err = s.sweepScratchPage(ctx, b, after, isRunning)
		}
		if err == nil {
			listAt = time.Now().Add(s.cfg.TimeScale.Apply(checkInterval))
		}
		return err
	})
}

func (s *Store) forgetEndedOwners(v barn.View, isRunning IsRunning) (anyEnded bool, _ error) {
	s.quotaMu.Lock()
	defer s.quotaMu.Unlock()
	for _, owner := range slices.Collect(maps.Keys(s.scratch)) {
		running, err := isRunning(v, owner)
		if err != nil {
			return anyEnded, err
		}
		if !running {
			delete(s.scratch, owner)
			anyEnded = true
		}
	}
	return anyEnded, nil
}

// sweepScratchPage returns the name after which the next page starts, or "" after the last page.
func (s *Store) sweepScratchPage(ctx context.Context, b *bucket.Bucket, after string, isRunning IsRunning) (next string, _ error) {
	names, more, err := b.List(ctx, after)
	if err != nil || len(names) == 0 {
		return "", err
	}
	v, err := s.cfg.Barn.View(ctx, barn.Linearizable) // It must be newer than the listing, to have all its owners.
	if err != nil {
		return "", err
	}
	var unused []string
	for _, name := range names {
		next = name
		owner, ok := scratchOwner(name)
		if !ok {
			continue
		}
		running, err := isRunning(v, owner)
		if err != nil {
			return "", err
		}
		if !running {
			unused = append(unused, name)
			continue
		}
		next = scratchName(owner, "~") // skips its other objects
		s.quotaMu.Lock()
		s.scratchOf(owner)
		s.quotaMu.Unlock()
	}
	if !more {
		next = ""
	}
	var g errgroup.Group
	g.SetLimit(maxConcurrentRequests)
	for _, name := range unused {
		g.Go(func() error { return b.Delete(ctx, name) })
	}
	return next, g.Wait()
}
