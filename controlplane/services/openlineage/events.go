package openlineage

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	ol "github.com/runink/runink/controlplane/governance/openlineage"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/buildinfo"
	"github.com/runink/runink/internal/plan"
)

// Events returns the OpenLineage events of a run so far, encoded as JSON.
//
// Errors: NotFound if the run does not exist or no copy of its bundle remains.
func Events(ctx context.Context, v barn.View, m *runs.Manager, id string) ([]string, error) {
	a, err := m.Snapshot(ctx, v, id)
	if err != nil {
		return nil, err
	}
	cl, _, err := identity.ReadCluster(v)
	if err != nil {
		return nil, err
	}
	run := openLineageRun(cl, &a)
	if err := nameExternalDatasets(&run, &a.Spec); err != nil {
		return nil, err
	}
	return ol.Events(run)
}

// nameExternalDatasets sets the namespace and name of each dataset in an external system to the values that its
// connector provides.
func nameExternalDatasets(r *ol.Run, spec *model.Spec) error {
	for _, list := range [][]ol.Dataset{r.Inputs, r.Outputs} {
		for i := range list {
			d := &list[i]
			b := r.Plan.Find(d.Block)
			if b == nil || b.Connector == nil || d.Digest != "" && b.Kind == plan.KindSource { // a digest means that the run supplied a file in place of the connector source
				continue
			}
			var err error
			if d.Namespace, err = spec.Expand(b.Connector.Namespace); err != nil {
				return err
			}
			if d.Name, err = spec.Expand(b.Connector.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// openLineageRun converts a run to the input type of package governance/openlineage.
func openLineageRun(cl identity.Cluster, a *runs.Snapshot) ol.Run {
	out := ol.Run{
		Cluster: cl.Name, ClusterID: cl.ID, ID: a.Spec.ID, Herd: a.Spec.Herd, Version: buildinfo.Read().Version,
		State: a.State.Phase, Reason: a.State.Reason, Submitted: a.Spec.Submitted, Started: a.State.Started, Ended: a.State.Ended,
		Plan: a.Plan, Quality: a.State.Quality,
	}
	for _, in := range a.Spec.Inputs {
		d := ol.Dataset{Block: in.Block, URI: in.URI, Digest: in.Digest}
		if c, ok := a.Counts[in.Block]; ok {
			d.Stats = &ol.Stats{Rows: c.In, Bytes: in.Size, Files: 1}
		}
		out.Inputs = append(out.Inputs, d)
	}
	var named []ol.Dataset
	for _, in := range a.Spec.ConnectorSources {
		named = append(named, ol.Dataset{Block: in.Block, URI: in.URI, Snapshot: a.Counts[in.Block].Snapshot})
	}
	for _, in := range a.Spec.TableReads {
		named = append(named, ol.Dataset{Block: in.Block, URI: in.URI(), Snapshot: in.Snapshot()})
	}
	for _, d := range named {
		if c, ok := a.Counts[d.Block]; ok {
			d.Stats = &ol.Stats{Rows: c.In, Bytes: c.Bytes, Files: 1}
		}
		out.Inputs = append(out.Inputs, d)
	}
	for _, s := range a.Spec.Sinks {
		if b := a.Plan.Find(s.Block); b != nil && b.Kind == plan.KindAnnotations {
			continue
		}
		d := ol.Dataset{Block: s.Block, URI: s.URI}
		if a.State.Phase == model.RunSucceeded {
			d.Stats = &ol.Stats{}
			d.Stats.Rows, d.Digest = ContentOf(a.Parts, s.Block)
			for _, p := range a.Parts {
				if p.Block == s.Block {
					d.Stats.Bytes += p.Bytes
					d.Stats.Files++
				}
			}
		}
		out.Outputs = append(out.Outputs, d)
	}
	return out
}

// ContentOf returns the total row count and the content digest of a sink's parts. If there is one part, the digest
// is that part's digest. If there are several, it is the digest of their digests, in order.
func ContentOf(parts []model.Part, block string) (rows int64, digest string) {
	var all []model.Part
	for _, p := range parts {
		if p.Block == block {
			all = append(all, p)
			rows += p.Rows
		}
	}
	switch len(all) {
	case 0:
		return 0, ""
	case 1:
		return rows, all[0].Digest
	}
	slices.SortStableFunc(all, func(a, b model.Part) int { return cmp.Compare(a.Slice, b.Slice) })
	var b strings.Builder
	for _, p := range all {
		b.WriteString(p.Digest + "\n")
	}
	sum := sha256.Sum256([]byte(b.String()))
	return rows, "sha256:" + hex.EncodeToString(sum[:])
}
