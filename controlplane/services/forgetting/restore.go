package forgetting

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/mapsx"
)

const (
	cmdSubject = "forgetting.subject"

	// subjects has the same keys as records. The records of release 0.5 have no subject.
	subjects barn.Table[storedSubject] = "/forgottensubject/"

	// keyPath is the cluster secret with the key of the digests. Without it, nobody can confirm a guess.
	keyPath = "forgetting/key"
)

// storedSubject is also the payload of cmdSubject.
type storedSubject struct {
	Key      string       `json:"key"`
	Subjects pii.Subjects `json:"subjects"`
	// IsRestored is set if the last restore has undone the erasure.
	IsRestored bool `json:"restored,omitempty"`
}

func storeSubject(tx *barn.Tx, s storedSubject) error { return subjects.Put(tx, s.Key, s) }

// digestKey returns the key of the digests, or nil if the cluster has none and must not or cannot create it.
func (s *server) digestKey(ctx context.Context, mayCreate bool) ([]byte, error) {
	s.keyMu.Lock()
	defer s.keyMu.Unlock()
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	key, exists, err := s.h.Secrets.ClusterSecret(v, keyPath)
	if err != nil || exists || !mayCreate || !v.Has(feature.Erasure) {
		return key, err
	}
	key = []byte(rand.Text())
	_, err = s.h.Secrets.Put(ctx, service.ClusterPrincipal, rand.Text(), secrets.Cluster, keyPath, key)
	return key, err
}

// keepErasures carries all erasures over into a backup that is being restored. One that was not complete when the backup
// was taken is marked as undone, until reapply has repeated it.
//
// It cannot fail, because a restore must also repair a damaged state. A record that cannot be read is copied, and List reports
// the error. A file that cannot be replaced now is searched by reapply.
func keepErasures(backup *barn.Tx, current barn.View) {
	secrets.KeepClusterSecrets(backup, current, keyPath)
	for _, prefix := range []string{string(subjects), string(replacements), string(purgedBlobs)} {
		backup.ReplaceAll(current, prefix)
	}
	for key, value := range barn.Scan(current, string(records)) {
		if keepRecord(backup, current, key[len(records):]) != nil {
			backup.Put(key, value.Data)
		}
	}
	all, _ := latestReplacements(current)
	for _, r := range all {
		_ = r.replaceIn(backup, current)
	}
	if current.Has(feature.Erasure) {
		_ = listDroppedBlobs(backup, current) // Their files are also swept after the grace period.
	}
}

// listDroppedBlobs has the next purge delete the files of the blobs that a restore unregisters. No eraser would find them.
func listDroppedBlobs(backup *barn.Tx, current barn.View) error {
	blobs, err := artifacts.Blobs(current)
	if err != nil {
		return err
	}
	for _, b := range blobs {
		_, isKept, err := artifacts.Lookup(backup, b.Digest)
		if err == nil && !isKept && b.Size > 0 {
			err = purgedBlobs.Put(backup, b.Digest, struct{}{})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func keepRecord(backup *barn.Tx, current barn.View, key string) error {
	r, _, err := records.Get(current, key)
	if err != nil {
		return err
	}
	old, _, err := records.Get(backup, key)
	if err != nil {
		return err
	}
	herd, _, _ := strings.Cut(key, "/")
	isUndone := identity.HerdExists(backup, herd) && old.GetState() != stateComplete && !strings.HasSuffix(old.GetHerd(), deletedSuffix)
	if isUndone {
		r.Herd, r.State = herd, stateUndone
	} else if old != nil {
		r = old
	}
	if subj, exists, err := subjects.Get(current, key); err != nil {
		return err
	} else if exists {
		subj.IsRestored = isUndone
		if err := storeSubject(backup, subj); err != nil {
			return err
		}
	}
	return records.Put(backup, key, r)
}

// Lead implements service.Leader. A restore begins a new term of leadership.
func (s *server) Lead(ctx context.Context) error {
	asCluster := service.WithCaller(ctx, service.Caller{Role: service.Control, Name: s.h.Node})
	if _, err := s.reapply(asCluster, func(r *v1.Forgetting) bool { return r.State == stateUndone }); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// Reapply implements ForgettingService. It repeats even the erasures that Lead has completed, because uploaded artifacts may
// have brought the subjects back.
func (s *server) Reapply(ctx context.Context, _ *v1.ReapplyForgettingsRequest) (*v1.ListForgettingsResponse, error) {
	all, err := s.reapply(ctx, func(*v1.Forgetting) bool { return true })
	return &v1.ListForgettingsResponse{Forgettings: all}, err
}

// reapply repeats the selected erasures among those that the last restore has undone. It returns their records, and those that
// stay undone. One search serves all that have the same herd and columns.
func (s *server) reapply(ctx context.Context, isSelected func(*v1.Forgetting) bool) (out []*v1.Forgetting, _ error) {
	s.reapplying.Lock()
	defer s.reapplying.Unlock()
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	all, err := records.List(v, "")
	if err != nil {
		return nil, err
	}
	groups, values := map[string][]*v1.Forgetting{}, map[string]pii.Subjects{}
	for _, r := range all {
		subj, _, err := subjects.Get(v, recordKey(r))
		if err != nil {
			return nil, err
		}
		if subj.IsRestored && isSelected(r) {
			name := fmt.Sprintf("%s %q", r.Herd, r.Columns)
			groups[name], values[name] = append(groups[name], r), values[name].With(subj.Subjects)
		}
		if subj.IsRestored || r.State == stateUndone {
			out = append(out, r)
		}
	}
	for name, group := range mapsx.Sorted(groups) {
		if err := s.repeat(ctx, group, values[name]); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (s *server) repeat(ctx context.Context, group []*v1.Forgetting, values pii.Subjects) (err error) {
	if values.Key, err = s.digestKey(ctx, false); err != nil {
		return err
	}
	subj := newSubject(values, group[0].Columns)
	subj.Digests = values
	w := s.newSweep(subj, group[0].Herd, service.CallerOf(ctx).String(), func(*v1.ForgetResponse) error { return nil })
	if err := w.eraseEverywhere(ctx); err != nil {
		return err
	}
	for _, r := range group {
		r.State = w.record.State
		r.BackupsExpire = w.record.BackupsExpire // A backup may have been taken since the restore.
		if err := s.h.Propose(ctx, cmdRecord, r, "", nil); err != nil {
			return err
		}
	}
	return nil
}
