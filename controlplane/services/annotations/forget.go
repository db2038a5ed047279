package annotations

import (
	"context"
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/data/annotation"
	"github.com/runink/runink/internal/data/pii"
)

// Subject selects the annotations about one person.
type Subject struct {
	Names []string // results of pii.Subject
	Keys  []string // results of annotation.KeyPart
	// Digests takes the place of both when an erasure is repeated after a restore. Only the embedded store needs that,
	// because a restore does not change a database.
	Digests pii.Subjects
}

// Matches reports whether an annotation is about the subject.
func (s *Subject) Matches(a *annotation.Annotation) bool {
	if !s.Digests.IsEmpty() {
		return slices.ContainsFunc(a.Subjects, s.Digests.HasName) || slices.ContainsFunc(strings.Split(a.Ref.Record, ","), s.Digests.Has)
	}
	return slices.ContainsFunc(a.Subjects, func(name string) bool { return slices.Contains(s.Names, name) }) ||
		slices.ContainsFunc(s.Keys, func(key string) bool { return strings.Contains(","+a.Ref.Record+",", ","+key+",") })
}

// Forget deletes a herd's annotations about a subject and returns how many there were. If onlyCount is set, it
// counts them without deleting. It must run on the leader.
func Forget(ctx context.Context, h *service.Host, herd string, subject *Subject, onlyCount bool) (n int64, err error) {
	s, f := newServer(h, nil), &filter{herds: []string{herd}, subject: subject}
	defer s.disconnect()
	if !onlyCount {
		return s.remove(ctx, f)
	}
	v, err := h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return 0, err
	}
	stores, err := s.stores(v)
	for _, backend := range stores {
		if err == nil {
			err = backend.each(ctx, f, 1<<30, func(*row) bool { n++; return true })
		}
	}
	return n, err
}
