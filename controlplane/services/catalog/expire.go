package catalog

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/retention"
	"github.com/runink/runink/internal/errs"
)

const (
	expireEvery  = time.Hour
	expireAtOnce = 200
	// A job's run that no dataset refers to is kept this long after its last event, because more events may come.
	jobRunAge = 48 * time.Hour
)

// expiry is the payload of cmdExpire.
type expiry struct {
	Keys  []string `json:"keys"`
	Index uint64   `json:"index"` // a key that was written after this log index stays
}

func expire(tx *barn.Tx, _ barn.Meta, x expiry) (none, error) {
	for _, key := range x.Keys {
		if v, ok := tx.Get(key); !ok || v.Rev > x.Index {
			continue
		}
		if name, ok := strings.CutPrefix(key, string(entries)); ok {
			remove(tx, name)
		} else {
			tx.Delete(key)
		}
	}
	return none{}, nil
}

// cutoffs guard retention against a clock that jumps.
type cutoffs struct{ lineage, jobRuns retention.Cutoff }

// expireOld deletes what is older than the retention of lineage.
func (s *Server) expireOld(ctx context.Context, c *cutoffs) error {
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil || v.StateVersion() < since {
		return err
	}
	keep, err := retention.Read(v)
	if err != nil {
		return err
	}
	now := time.Now()
	before, confirmed := c.lineage.At(now, keep.LineageAge())
	runsBefore, _ := c.jobRuns.At(now, jobRunAge)
	if !confirmed {
		return nil
	}
	keys, err := expired(v, before, runsBefore)
	if err != nil {
		return err
	}
	for some := range slices.Chunk(keys, expireAtOnce) {
		if err := s.host.ProposeAs(ctx, principal, cmdExpire, expiry{some, v.Index()}, "", nil); err != nil {
			return err
		}
	}
	return nil
}

// expired lists the keys that nothing has named since a time, and the runs of jobs that no dataset refers to.
func expired(r governance.Reader, before, runsBefore time.Time) (keys []string, err error) {
	referred := map[string]bool{}
	for _, table := range []string{string(entries), string(checks), string(pipelines), governance.AliasPrefix, governance.UserPrefix, governance.JobRunPrefix} {
		r.Range(table, func(key string, v barn.Value) bool {
			var record struct {
				Time    time.Time `json:"time"`
				Curated bool      `json:"curated"`
				RunKey  string    `json:"run_key"`
			}
			if err = json.Unmarshal(v.Data, &record); err != nil {
				err = errs.E(errs.Corrupt, "expire the catalog", "%w", err).WithField(key)
				return false
			}
			switch {
			case record.Time.Before(before) && !record.Curated, table == governance.JobRunPrefix && !referred[key] && record.Time.Before(runsBefore):
				keys = append(keys, key)
			case record.RunKey != "":
				referred[record.RunKey] = true
			}
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	return keys, nil
}
