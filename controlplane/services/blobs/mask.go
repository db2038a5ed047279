package blobs

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/data/rewrite"
	"github.com/runink/runink/internal/errs"
)

// Stored data reaches users through Download, whether they use the command line, the web UI or REST. Only package queries
// has another path, for managed tables. A viewer may download only bundles and run outputs, because only these have a
// plan that declares which columns are personal. Package viewerfilter has resolved the digest in a viewer's request.

// userMayRead reports whether a user may read a blob, and returns the personal data that must be hidden from that
// user.
func (s *server) userMayRead(ctx context.Context, v barn.View, caller service.Caller, b artifacts.Blob, run string) (hidden runs.PersonalData, ok bool, err error) {
	if slices.ContainsFunc(caller.Herds(), func(herd string) bool { return b.OwnedBy(herd) && caller.CanReadPersonalData(herd) }) {
		return hidden, true, nil
	}
	var referrers []string
	if artifacts.IsReferencedBy(v, b.Digest, run) {
		referrers = append(referrers, run)
	} else if !slices.ContainsFunc(caller.Herds(), b.OwnedBy) {
		return hidden, false, nil
	}
	if b.Size > 0 || len(referrers) == 0 {
		// An empty blob contains no values and most runs refer to it, so its other referrers are not checked.
		referrers = append(referrers, artifacts.Referrers(v, b.Digest)...)
	}
	var visibleRuns []string
	for _, run := range referrers {
		herd, err := s.runs.HerdOf(v, run)
		switch {
		case errors.Is(err, errs.NotFound): // the referrer is not a run, but for example a schedule
		case err != nil:
			return hidden, false, err
		case caller.CanReadPersonalData(herd):
			return hidden, true, nil
		case caller.InHerd(herd):
			visibleRuns = append(visibleRuns, run)
		}
	}
	return s.runs.PersonalDataIn(ctx, v, visibleRuns, b.Digest)
}

// accessError returns the error for a caller who may not read a blob. Only members of the blob's herd learn that the
// blob exists.
func accessError(v barn.View, caller service.Caller, digest string) error {
	const op = "download blob"
	b, _, err := artifacts.Lookup(v, digest)
	if err != nil {
		return err
	}
	if !caller.IsNode() && slices.ContainsFunc(caller.Herds(), b.OwnedBy) {
		return errs.E(errs.Denied, op, "blob %s is not a run output and may contain personal data; reading it requires the runner role", digest).WithHint(askForRoleHint)
	}
	return errs.E(errs.NotFound, op, "blob %s not found", digest)
}

const askForRoleHint = "ask a herd admin for that role"

// sendMasked serves a download to a user who may not read the personal data in the blob.
func (s *server) sendMasked(req *v1.DownloadBlobRequest, hidden runs.PersonalData, stream grpc.ServerStreamingServer[v1.DownloadBlobResponse]) error {
	const op = "download blob"
	ctx := stream.Context()
	if hidden.Masked == nil || !req.AcceptMasked {
		hint := askForRoleHint
		if hidden.Masked != nil {
			hint = "upgrade the runink command to download a masked copy (over HTTP, add accept_masked=true), or " + hint
		}
		return errs.E(errs.Denied, op, "%s contains personal data (%s); reading it requires the runner role", hidden.Description, strings.Join(hidden.Columns, ", ")).WithHint("%s", hint)
	}
	if hidden.MaskKeyHerd != "" {
		v, err := s.h.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		if hidden.Masked.MaskKey, err = s.h.Secrets.MaskKey(v, hidden.MaskKeyHerd); err != nil {
			return err
		}
	}
	return s.copies.Send(ctx, s.h, req, *hidden.Masked, func(data []byte) error {
		return stream.Send(&v1.DownloadBlobResponse{Data: data, MaskedColumns: hidden.Columns})
	})
}

// Send streams a masked copy of a blob to the caller, who must already be authorized.
func (m MaskedCopies) Send(ctx context.Context, h *service.Host, req *v1.DownloadBlobRequest, masked rewrite.Request, send func([]byte) error) error {
	masked.MaxRows = req.MaxRows
	open := h.Blobs.File
	if isPreview(req) {
		open = h.Blobs.PreviewFile
	}
	return m.send(ctx, service.CallerOf(ctx).LimitKey(), req, func(ctx context.Context, w io.Writer) error {
		part, _, err := open(ctx, req.Digest)
		if err != nil {
			return err
		}
		defer part.Close()
		_, err = rewrite.Run(ctx, h.Engine, part, masked, w)
		return err
	}, send)
}
