package backups

import (
	"encoding/json"
	"time"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/services/schedules"
	"github.com/runink/runink/internal/backupstore"
	"github.com/runink/runink/internal/errs"
)

// Contents summarises what a backup would restore. It is not encrypted, so it must have no data of herds.
type Contents struct {
	Cluster      string    `json:"cluster"`
	ClusterID    string    `json:"cluster_id"`
	Newest       time.Time `json:"newest"` // time of the most recent change
	Index        uint64    `json:"index"`
	StateVersion uint16    `json:"state_version"`
	RecoveryKey  string    `json:"recovery_key_id"`
	Operators    []string  `json:"operators"` // excluding revoked operators
	Nodes        []Node    `json:"nodes"`
	Keys         []APIKey  `json:"api_keys"`
	Herds        int       `json:"herds"`
	Secrets      int       `json:"secrets"`
	Schedules    int       `json:"schedules"`
	Runs         int       `json:"runs"`
	RunsLive     int       `json:"runs_not_over"`
}

// Node is a node in a backup.
type Node struct {
	Name      string   `json:"name"`
	Role      string   `json:"role"`
	Addresses []string `json:"addresses"`
}

// APIKey is an API key in a backup that is neither revoked nor expired.
type APIKey struct {
	ID      string    `json:"id"`
	Herd    string    `json:"herd"`
	Role    string    `json:"role"`
	Name    string    `json:"name"`
	Expires time.Time `json:"expires"`
}

// ContentsOf summarises a backup. It fails with errs.Invalid if the backup has no bootstrapped cluster.
func ContentsOf(v barn.View) (b Contents, err error) {
	c, ok, err := identity.ReadCluster(v)
	if err != nil {
		return b, err
	}
	if !ok {
		return b, errs.E(errs.Invalid, "read backup", "the backup does not contain a bootstrapped cluster").WithField("FILE")
	}
	b.Cluster, b.ClusterID, b.RecoveryKey = c.Name, c.ID, c.KEK
	b.Index, b.StateVersion = v.Index(), v.StateVersion()
	v.Range("/audit/", func(_ string, val barn.Value) bool {
		var r barn.AuditRecord
		if r, err = barn.ParseAudit(val.Data); r.Time.After(b.Newest) {
			b.Newest = r.Time
		}
		return err == nil
	})
	if err != nil {
		return b, errs.E(errs.Corrupt, "read backup", "audit log: %w", err)
	}
	operators, err := identity.Operators(v)
	if err != nil {
		return b, err
	}
	for _, o := range operators {
		if !o.Revoked {
			b.Operators = append(b.Operators, o.Name)
		}
	}
	nodes, err := identity.Nodes(v)
	if err != nil {
		return b, err
	}
	for _, n := range nodes {
		b.Nodes = append(b.Nodes, Node{n.Name, n.Role, n.Addresses})
	}
	keys, err := identity.Keys(v)
	if err != nil {
		return b, err
	}
	for _, k := range keys {
		if !k.Revoked && time.Now().Before(k.Expires) {
			b.Keys = append(b.Keys, APIKey{k.ID, k.Herd, k.Role, k.Name, k.Expires})
		}
	}
	herds, err := identity.Herds(v)
	if err != nil {
		return b, err
	}
	b.Herds = len(herds)
	for _, h := range herds {
		list, err := secrets.List(v, h.Name)
		if err != nil {
			return b, err
		}
		b.Secrets += len(list)
	}
	scheduleList, err := schedules.List(v, "")
	if err != nil {
		return b, err
	}
	b.Schedules = len(scheduleList)
	b.Runs, b.RunsLive = model.CountRuns(v)
	return b, nil
}

// HeaderOf returns the part of a backup that can be read without its key.
func HeaderOf(v barn.View, key backupstore.Key) (h backupstore.Header, _ error) {
	contents, err := ContentsOf(v)
	if err != nil {
		return h, err
	}
	blobs, err := artifacts.BlobsToBackUp(v)
	if err != nil {
		return h, err
	}
	for _, b := range blobs {
		h.Artifacts = append(h.Artifacts, key.ArtifactName(b.Digest))
	}
	h.Summary, err = json.Marshal(contents)
	return h, err
}
