package blobs

import (
	"context"
	"errors"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// auditDownload records a download under the name of the output or the table that has the blob. A caller cannot hide that
// name by leaving out the run.
func (s *server) auditDownload(ctx context.Context, req *v1.DownloadBlobRequest, hidden runs.PersonalData) error {
	caller, isMasked := service.CallerOf(ctx), len(hidden.Columns) > 0
	if caller.IsNode() || isMasked && (hidden.Masked == nil || !req.AcceptMasked) { // The second is refused.
		return nil
	}
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	b, _, err := artifacts.Lookup(v, req.Digest) // A follower can have the file before it has the record.
	if err != nil {
		return err
	}
	read := service.Read{Kind: "artifact", Object: req.Digest, Masked: isMasked}
	if herds := slicesx.Filter(b.Herds, caller.InHerd); len(herds) > 0 {
		read.Herd = herds[0]
	}
	referrers := []string{req.Run}
	if !artifacts.IsReferencedBy(v, req.Digest, req.Run) {
		referrers = artifacts.Referrers(v, req.Digest)
	}
	for _, referrer := range referrers {
		if table, isTable := metastore.OwnedBy(referrer); isTable && caller.InHerd(table.Herd) {
			read.Herd, read.Object = table.Herd, plan.TableScheme+table.Table
			break
		}
		spec, st, err := model.ReadRun(v, "audit download", referrer)
		if errors.Is(err, errs.NotFound) || err == nil && !caller.InHerd(spec.Herd) {
			continue
		} else if err != nil {
			return err
		}
		read.Herd, read.Run = spec.Herd, spec.ID
		if i := slices.IndexFunc(st.Outputs, func(o model.Output) bool { return st.HasOutput(o.Block, req.Digest) }); i >= 0 {
			read.Object = st.Outputs[i].URI
		} else if i := slices.IndexFunc(spec.Inputs, func(in model.Input) bool { return in.Digest == req.Digest }); i >= 0 {
			read.Object = spec.Inputs[i].URI
		}
		break
	}
	s.h.Reads.Add(ctx, read)
	return nil
}
