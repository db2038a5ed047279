package backups

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/backupstore"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/retry"
)

// pollInterval limits the delay of a backup that is due, and is the pause after a failed one.
const pollInterval = 30 * time.Second

// Lead implements service.Leader.
func (s *server) Lead(ctx context.Context) error {
	for ctx.Err() == nil {
		requests, err := s.runRound(barn.Essential(ctx))
		if err != nil {
			return err
		}
		if err := s.awaitRequest(ctx, requests); err != nil {
			return err
		}
	}
	return nil
}

// awaitRequest waits until the number of requests differs from served, for at most pollInterval.
func (s *server) awaitRequest(ctx context.Context, served uint64) error {
	wait, cancel := context.WithTimeout(ctx, pollInterval)
	defer cancel()
	for wait.Err() == nil {
		v, err := s.h.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		if st, err := readState(v); err != nil || st.Requests != served {
			return err
		}
		w, err := s.h.Barn.Watch(ctx, string(states), v.Cursor())
		if err == nil {
			_, _, err = w.Next(wait)
		}
		if err != nil && wait.Err() == nil && !errors.Is(err, barn.ErrCompacted) {
			return err
		}
	}
	return nil
}

// round is one turn of the leader's loop.
type round struct {
	*server
	state
	view    barn.View
	cluster identity.Cluster
	keys    bucket.Keys
	key     backupstore.Key

	failedReadTime atomic.Int64 // nanoseconds spent on artifacts that were unavailable
}

func (r *round) store(folder string) backupstore.Store {
	return r.Location.Join(folder).Store(r.keys, &r.client)
}

// runRound replaces lost artifacts, and takes a backup if one is due. It returns the number of requests that it saw.
func (s *server) runRound(ctx context.Context) (requests uint64, _ error) {
	v, release, err := s.h.Blobs.Hold(ctx, barn.Stale) // A leader has applied all entries of earlier terms.
	if err != nil {
		return 0, err
	}
	defer release()
	r, err := s.newRound(v)
	if err != nil || !r.isOn() {
		return r.Requests, err
	}
	if r.Folder == "" { // The backup must contain the directory's name, so the next round takes it.
		return 0, s.h.ProposeAs(ctx, service.ClusterPrincipal, cmdFolder, r.cluster.Name+"-"+strings.ToLower(rand.Text()[:8]), "", nil)
	}
	if err := r.untilStoreChanges(ctx, r.work); err != nil && ctx.Err() == nil {
		s.h.Log.Warn("the backup failed", "err", err)
		f := failure{Requests: r.Requests, Node: s.h.Node, Reason: err.Error(), Hint: hintOf(err)}
		return r.Requests, s.h.ProposeAs(ctx, service.ClusterPrincipal, cmdFailed, f, "", nil)
	}
	return r.Requests, nil
}

func (s *server) newRound(v barn.View) (r *round, err error) {
	r = &round{server: s, view: v}
	if r.state, err = readState(v); err != nil || !r.isOn() {
		return r, err
	}
	if v.Has(feature.EncryptedBackups) {
		kek, err := s.h.Keys.Sealing(v)
		if err != nil {
			return r, err
		}
		r.key = backupstore.KeyOf(kek)
	}
	if r.cluster, _, err = identity.ReadCluster(v); err != nil || r.Location.Dir != "" {
		return r, err
	}
	text, _, err := s.h.Secrets.ClusterSecret(v, keysPath)
	if err == nil {
		r.keys, err = bucket.ParseKeys(string(text))
	}
	return r, err
}

// untilStoreChanges interrupts work if an operator changes the settings, so that a store that hangs can be replaced.
func (r *round) untilStoreChanges(ctx context.Context, work func(context.Context) error) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		for retry.Sleep(ctx, time.Second) == nil {
			if st, err := r.currentState(ctx); err != nil || st.settings != r.settings {
				cancel()
			}
		}
	})
	return work(ctx)
}

func (s *server) currentState(ctx context.Context) (state, error) {
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return state{}, err
	}
	return readState(v)
}

func (r *round) work(ctx context.Context) error {
	if err := r.replaceLost(ctx); err != nil {
		r.h.Log.Warn("cannot replace lost artifacts from the backups", "err", err)
	}
	if !r.isDue(r.cluster) && !r.hasAwaitedArtifact(ctx) {
		return nil
	}
	if err := cmp.Or(r.allowed(r.view), r.h.Barn.VerifyState(ctx)); errors.Is(err, errs.Unavailable) {
		r.h.Log.Info("the backup is postponed", "err", err)
		return nil
	} else if err != nil {
		return err
	}
	return r.backUp(ctx)
}

// hasAwaitedArtifact reports whether an incomplete backup is worth repeating. Blind retries would displace older backups.
func (r *round) hasAwaitedArtifact(ctx context.Context) bool {
	digest := r.newest().Awaited
	if digest == "" {
		return false
	}
	content, _, err := r.h.Blobs.Read(ctx, digest, 0, false)
	if err == nil {
		defer content.Close()
		_, err = io.Copy(io.Discard, content)
	}
	return err == nil
}

func (r *round) replaceLost(ctx context.Context) error {
	damage, err := r.h.Blobs.Damage(r.view)
	if err != nil {
		return err
	}
	for _, blob := range append(damage.Lost, damage.Waiting...) { // A node that is down may never return.
		if err := r.replace(ctx, blob); err != nil && !isDamage(err) {
			return err
		}
	}
	return nil
}

// replace copies an artifact from the backups into the cluster.
func (r *round) replace(ctx context.Context, blob artifacts.Blob) (err error) {
	from := func(folder string, key backupstore.Key) error {
		return readArtifact(ctx, r.store(folder), key, blob.Digest, func(content io.Reader) error {
			err := r.h.Blobs.Replace(ctx, blob, content)
			if errors.Is(err, errs.Invalid) {
				return errs.E(errs.Corrupt, "replace artifact", "the backup of %s has the wrong size", blob.Digest)
			}
			return err
		})
	}
	for _, folder := range []string{r.Folder, r.FormerFolder} {
		for _, key := range []backupstore.Key{r.key, {}} { // The only copy may be from before the upgrade.
			if folder == "" {
				continue
			}
			if err = from(folder, key); !isDamage(err) {
				return err
			}
		}
	}
	return err
}
