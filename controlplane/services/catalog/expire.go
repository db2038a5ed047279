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
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

const (
	expireInterval  = time.Hour
	expireBatchSize = 200
	// jobRunAge is how long an external job's run is kept after its last event if no dataset refers to the run. The
	// delay allows for late events.
	jobRunAge = 48 * time.Hour
)

// expirePayload is the payload of cmdExpire.
type expirePayload struct {
	Keys  []string `json:"keys"`
	Index uint64   `json:"index"` // keys written after this log index are kept
}

func expire(tx *barn.Tx, _ barn.Meta, x expirePayload) (none, error) {
	for _, key := range x.Keys {
		if v, ok := tx.Get(key); !ok || v.Rev > x.Index {
			continue
		}
		if name, ok := strings.CutPrefix(key, string(entries)); ok {
			removeEntry(tx, name)
		} else {
			tx.Delete(key)
		}
	}
	return none{}, nil
}

// cutoffs computes the times before which records expire, in a way that is safe against clock jumps.
type cutoffs struct{ lineage, jobRuns retention.Cutoff }

// expireOld deletes the records that are older than the lineage retention period.
func (s *Server) expireOld(ctx context.Context, c *cutoffs) error {
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	periods, err := retention.Read(v)
	if err != nil {
		return err
	}
	now := time.Now()
	cutoff, confirmed := c.lineage.At(now, periods.LineageAge())
	runCutoff, _ := c.jobRuns.At(now, jobRunAge)
	if !confirmed {
		return nil
	}
	keys, err := expiredKeys(v, cutoff, runCutoff)
	if err != nil {
		return err
	}
	for chunk := range slices.Chunk(keys, expireBatchSize) {
		if err := s.host.ProposeAs(ctx, principal, cmdExpire, expirePayload{chunk, v.Index()}, "", nil); err != nil {
			return err
		}
	}
	return nil
}

// expiredKeys returns the keys of the records that were last used before cutoff, except curated entries and those of tables. It also
// returns the keys of unreferenced job runs that are older than runCutoff.
func expiredKeys(r barn.Reader, cutoff, runCutoff time.Time) (keys []string, err error) {
	referenced := map[string]bool{}
	for _, table := range []string{string(entries), string(checks), string(pipelines), governance.AliasPrefix, governance.UserPrefix, governance.JobRunPrefix} {
		r.Range(table, func(key string, v barn.Value) bool {
			var record struct {
				Time    time.Time `json:"time"`
				Curated bool      `json:"curated"`
				RunKey  string    `json:"run_key"`
				Herd    string    `json:"herd"`
				URI     string    `json:"uri"`
			}
			if err = json.Unmarshal(v.Data, &record); err != nil {
				err = errs.E(errs.Corrupt, "expire catalog records", "%w", err).WithField(key)
				return false
			}
			switch {
			case table == string(entries) && isExistingTable(r, record.Herd, record.URI): // The entry may hold the only copy of a mark.
			case record.Time.Before(cutoff) && !record.Curated, table == governance.JobRunPrefix && !referenced[key] && record.Time.Before(runCutoff):
				keys = append(keys, key)
			case record.RunKey != "":
				referenced[record.RunKey] = true
			}
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	return keys, nil
}

func isExistingTable(r barn.Reader, herd, uri string) bool {
	name, isTable := strings.CutPrefix(uri, plan.TableScheme)
	return isTable && metastore.Name{Herd: herd, Table: name}.Exists(r)
}
