package llm

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
)

// herdCacheBytes bounds the cached answers of one herd.
const herdCacheBytes = 64 << 20

// keysPerEntry bounds what one entry of the log deletes.
const keysPerEntry = 2000

// lookup returns the answers of the first entries, as many as fit into a response.
func (s *server) lookup(ctx context.Context, v barn.View, herd string, entries []llmhost.Entry) (found []json.RawMessage, err error) {
	k, err := s.key(ctx, v, herd)
	if err != nil {
		return nil, err
	}
	more, size := storing{Herd: herd, Limit: herdCacheBytes}, 0
	for _, e := range entries {
		name := k.digest(e.Key)
		a, ok, err := answers.Get(v, herd+"/"+name)
		if err != nil {
			return nil, err
		}
		var value []byte
		if ok && time.Since(a.Time) < llmhost.Retention {
			if value, err = k.aead.Open(nil, nil, a.Sealed, []byte(name)); err != nil {
				return nil, errs.E(errs.Corrupt, "open a cached answer", "%w", err)
			}
			subjects := e.Subjects.Keyed(k.digest)
			if _, gains := a.Subjects.With(subjects); gains {
				more.Answers = append(more.Answers, answer{Name: name, Subjects: subjects})
			}
		}
		found = append(found, value)
		if size += len(value); size > llmhost.MaxValue {
			break
		}
	}
	if len(more.Answers) > 0 {
		err = s.h.Propose(ctx, cmdStore, more, "", nil)
	}
	return found, err
}

func (s *server) store(ctx context.Context, v barn.View, herd string, entries []llmhost.Entry) error {
	k, err := s.key(ctx, v, herd)
	if err != nil {
		return err
	}
	cmd := storing{Herd: herd, Limit: herdCacheBytes}
	for _, e := range entries {
		if len(e.Value) == 0 || len(e.Value) > llmhost.MaxValue {
			return errs.E(errs.Invalid, "cache an answer", "it has %d bytes, and must have 1 to %d", len(e.Value), llmhost.MaxValue)
		}
		name := k.digest(e.Key)
		cmd.Answers = append(cmd.Answers, answer{Name: name, Sealed: k.aead.Seal(nil, nil, e.Value, []byte(name)), Subjects: e.Subjects.Keyed(k.digest)})
	}
	return s.h.Propose(ctx, cmdStore, cmd, "", nil)
}

// Forget deletes the cached answers of a subject in a herd, and returns their number. subject is pii.Subject of a value.
// It runs on the leader, and leaves the audit record to its caller.
func Forget(ctx context.Context, h *service.Host, herd, subject string) (int, error) {
	v, err := h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return 0, err
	}
	k, err := readKey(h, v, herd)
	if err != nil || k == nil {
		return 0, err
	}
	subject = k.digest(subject)
	return dropWhere(ctx, h, v, herd, func(a answer) bool { return a.Subjects.Has(subject) })
}

// expire deletes the answers that are older than the retention, and those of deleted herds.
func (s *server) expire(ctx context.Context, now time.Time) error {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return err
	}
	var herds []string
	v.Range(string(sizes), func(key string, _ barn.Value) bool {
		herds = append(herds, strings.TrimPrefix(key, string(sizes)))
		return true
	})
	for _, herd := range herds {
		_, exists, err := identity.ReadHerd(v, herd)
		if err != nil {
			return err
		}
		if _, err := dropWhere(ctx, s.h, v, herd, func(a answer) bool { return !exists || now.Sub(a.Time) >= llmhost.Retention }); err != nil {
			return err
		}
	}
	return nil
}

// dropWhere searches a view and not a transaction, because a search of the whole cache would hold up the log.
func dropWhere(ctx context.Context, h *service.Host, v barn.View, herd string, match func(answer) bool) (int, error) {
	var names []string
	if err := answers.Each(v, herd+"/", func(a answer) bool {
		if match(a) {
			names = append(names, a.Name)
		}
		return true
	}); err != nil {
		return 0, err
	}
	for some := range slices.Chunk(names, keysPerEntry) {
		if err := h.ProposeAs(ctx, principal, cmdDrop, dropping{herd, some}, "", nil); err != nil {
			return 0, err
		}
	}
	return len(names), nil
}
