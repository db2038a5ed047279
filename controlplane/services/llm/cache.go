package llm

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
)

// herdCacheBytes limits the total size of one herd's cached answers.
const herdCacheBytes = 64 << 20

// keysPerEntry limits the number of keys that one Raft entry deletes.
const keysPerEntry = 2000

// lookup returns the cached answers for entries, in order. It stops early if no more answers fit in one response.
func (s *server) lookup(ctx context.Context, v barn.View, herd string, entries []llmhost.Entry) (found []json.RawMessage, err error) {
	k, err := s.ensureKey(ctx, v, herd)
	if err != nil {
		return nil, err
	}
	update, size := storePayload{Herd: herd, Limit: herdCacheBytes}, 0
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
			if _, changed := a.Subjects.With(subjects); changed {
				update.Answers = append(update.Answers, answer{Name: name, Subjects: subjects})
			}
		}
		found = append(found, value)
		size += len(value)
		if size > llmhost.MaxValue {
			break
		}
	}
	if len(update.Answers) > 0 {
		err = s.h.Propose(ctx, cmdStore, update, "", nil)
	}
	return found, err
}

func (s *server) store(ctx context.Context, v barn.View, herd string, entries []llmhost.Entry) error {
	k, err := s.ensureKey(ctx, v, herd)
	if err != nil {
		return err
	}
	cmd := storePayload{Herd: herd, Limit: herdCacheBytes}
	for _, e := range entries {
		if len(e.Value) == 0 || len(e.Value) > llmhost.MaxValue {
			return errs.E(errs.Invalid, "cache an answer", "the answer has %d bytes, but must have between 1 and %d", len(e.Value), llmhost.MaxValue)
		}
		name := k.digest(e.Key)
		cmd.Answers = append(cmd.Answers, answer{Name: name, Sealed: k.aead.Seal(nil, nil, e.Value, []byte(name)), Subjects: e.Subjects.Keyed(k.digest)})
	}
	return s.h.Propose(ctx, cmdStore, cmd, "", nil)
}

// Forget deletes a herd's cached answers about a subject, and returns how many it deleted. subject is the result of
// pii.Subject. Forget must run on the leader, and the caller is responsible for the audit record.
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

// expire deletes the answers that are older than the retention period or that belong to deleted herds.
func (s *server) expire(ctx context.Context, now time.Time) error {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return err
	}
	for _, herd := range slices.Collect(barn.Names(v, string(cacheSizes))) {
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

// dropWhere deletes the answers that match and returns their number. It scans a view rather than a transaction,
// because scanning the entire cache in a handler would block the Raft log.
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
	for chunk := range slices.Chunk(names, keysPerEntry) {
		if err := h.ProposeAs(ctx, principal, cmdDrop, dropPayload{herd, chunk}, "", nil); err != nil {
			return 0, err
		}
	}
	return len(names), nil
}
