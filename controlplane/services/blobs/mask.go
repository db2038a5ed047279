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
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/rewrite"
)

// Every byte of stored data that a user gets, by command, page or REST, passes Download. So the rule for personal data
// in blobs stands here alone: a viewer gets only bundles and outputs of runs, whose plans say which columns are personal.

// userMayRead reports whether a user may read a blob, and what of it has to be kept from that user.
func (s *server) userMayRead(ctx context.Context, v barn.View, p service.Caller, b artifacts.Blob, run string) (hidden runs.Personal, ok bool, err error) {
	if slices.ContainsFunc(p.Herds(), func(herd string) bool { return b.OwnedBy(herd) && p.SeesPersonal(herd) }) {
		return hidden, true, nil
	}
	var referrers []string
	if artifacts.Referred(v, b.Digest, run) {
		referrers = append(referrers, run)
	} else if !slices.ContainsFunc(p.Herds(), b.OwnedBy) {
		return hidden, false, nil
	}
	if b.Size > 0 || len(referrers) == 0 { // An empty file has no values, and is an output of most runs.
		referrers = append(referrers, artifacts.Referrers(v, b.Digest)...)
	}
	var seen []string
	for _, run := range referrers {
		herd, err := s.runs.HerdOf(v, run)
		switch {
		case errors.Is(err, errs.NotFound): // a schedule or another owner that is no run
		case err != nil:
			return hidden, false, err
		case p.SeesPersonal(herd):
			return hidden, true, nil
		case p.InHerd(herd):
			seen = append(seen, run)
		}
	}
	return s.runs.PersonalIn(ctx, v, seen, b.Digest)
}

// unreadable is the answer to a caller who may not read a blob. Only members of its herd learn that it exists.
func unreadable(v barn.View, p service.Caller, digest string) error {
	const op = "download blob"
	b, _, err := artifacts.Lookup(v, digest)
	if err != nil {
		return err
	}
	if !p.IsNode() && slices.ContainsFunc(p.Herds(), b.OwnedBy) {
		return errs.E(errs.Denied, op, "blob %s is not an output of a run, so it may hold personal data, and reading it needs the role runner", digest).WithHint(askForRole)
	}
	return errs.E(errs.NotFound, op, "there is no blob %s", digest)
}

const askForRole = "ask an admin of the herd for that role"

// sendMasked answers a user who may not see the personal data of a blob.
func (s *server) sendMasked(req *v1.DownloadBlobRequest, hidden runs.Personal, stream grpc.ServerStreamingServer[v1.DownloadBlobResponse]) error {
	const op = "download blob"
	ctx := stream.Context()
	if hidden.Masked == nil || !req.AcceptMasked {
		hint := askForRole
		if hidden.Masked != nil {
			hint = "upgrade the runink command, which then fetches a masked copy (over HTTP add accept_masked=true), or " + hint
		}
		return errs.E(errs.Denied, op, "%s holds personal data (%s), and reading it needs the role runner", hidden.What, strings.Join(hidden.Columns, ", ")).WithHint("%s", hint)
	}
	if hidden.KeyOf != "" {
		v, err := s.h.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		if hidden.Masked.MaskKey, err = s.h.Secrets.MaskKey(v, hidden.KeyOf); err != nil {
			return err
		}
	}
	part, _, err := s.h.Blobs.File(ctx, req.Digest)
	if err != nil {
		return err
	}
	defer part.Close()
	hidden.Masked.MaxRows = req.MaxRows
	return s.copies.send(ctx, service.CallerOf(ctx).Share(), req, func(ctx context.Context, w io.Writer) error {
		_, err := rewrite.Run(ctx, s.h.Engine, part, *hidden.Masked, w)
		return err
	}, func(data []byte) error {
		return stream.Send(&v1.DownloadBlobResponse{Data: data, MaskedColumns: hidden.Columns})
	})
}
