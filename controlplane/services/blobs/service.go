// Package blobs serves ArtifactService: uploads and downloads of bundles, inputs and outputs, with masks for viewers.
package blobs

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/release"
	"github.com/runink/runink/internal/system"
)

// Service defines ArtifactService.
func Service() service.Definition {
	members := service.Members()
	return service.Definition{
		Desc: &v1.ArtifactService_ServiceDesc,
		REST: v1.RegisterArtifactServiceHandler,
		Rules: map[string]service.Rule{
			v1.ArtifactService_Stat_FullMethodName:         {Allow: members, Route: service.ToAny},
			v1.ArtifactService_Upload_FullMethodName:       {Allow: []service.Role{service.Runner, service.Admin, service.Node, service.Control, service.Operator}, Herd: service.InHandler},
			v1.ArtifactService_Download_FullMethodName:     {Allow: members, Route: service.ToAny, Herd: service.InHandler},
			v1.ArtifactService_Replicate_FullMethodName:    {Allow: []service.Role{service.Control}, Route: service.ToAny},
			v1.ArtifactService_OpenRejected_FullMethodName: {Allow: service.AtLeast(service.Runner), Herd: service.InHandler},
			v1.ArtifactService_Committed_FullMethodName:    {Allow: []service.Role{service.Control}},
		},
		New:      func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r, copies: newMaskedCopies()} },
		Commands: artifacts.Register,
		HerdDeleted: func(tx *barn.Tx, _ barn.Meta, herd string) error {
			if tx.StateVersion() < 3 {
				return nil
			}
			return artifacts.Disown(tx, herd)
		},
	}
}

// server answers ArtifactService.
//
// Who may read a blob: operators and control nodes any; an API key one that was stored for its herd,
// or that a run of its herd refers to; any other node what its slices need, and releases. Its digest alone is no
// right to a blob. What a caller may not read does not exist for it. Viewers get less: see mask.go.
type server struct {
	v1.UnimplementedArtifactServiceServer
	h    *service.Host
	runs *runs.Manager

	copies maskedCopies
}

func (s *server) Stat(ctx context.Context, req *v1.StatBlobRequest) (*v1.StatBlobResponse, error) {
	p := service.CallerOf(ctx)
	if req.Local && p.Role == service.Control {
		size, ok, err := s.h.Blobs.Promise(req.Digest)
		return &v1.StatBlobResponse{Size: size, Complete: ok, Uploaded: s.h.Blobs.Received(req.Digest, "")}, err
	}
	herd := req.Herd
	if herd == "" {
		herd = p.Herd
	} else if !p.InHerd(herd) {
		return nil, errs.E(errs.Denied, "stat blob", "%s may not act in herd %q", p, herd).WithField("herd")
	}
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	b, ok, err := artifacts.Lookup(v, req.Digest)
	if err != nil {
		return nil, err
	}
	// A checkpoint may drop a passing blob at any moment, so whoever needs the same content uploads it.
	known := ok && (b.OwnedBy(herd) && !b.Passing || herd == "" && (p.Role == service.Operator || p.Role == service.Control))
	if known && !s.h.Blobs.Lost(ctx, req.Digest) { // what every control node has lost is uploaded again
		return &v1.StatBlobResponse{Size: b.Size, Complete: true, Uploaded: b.Size}, nil
	}
	// The herd is a part of a file's name.
	if ok, err := mayOwn(v, p, herd); err != nil || !ok {
		return &v1.StatBlobResponse{}, err
	}
	return &v1.StatBlobResponse{Uploaded: s.h.Blobs.Received(req.Digest, herd)}, nil
}

// blobStream is the receiving end of Upload and Replicate.
type blobStream interface {
	Context() context.Context
	Recv() (*v1.UploadBlobRequest, error)
	SendAndClose(*v1.UploadBlobResponse) error
}

// begin reads the first message, which says what comes, and returns the bytes of all.
func begin(stream blobStream) (*v1.UploadBlobRequest, artifacts.Source, error) {
	const op = "upload blob"
	first, err := stream.Recv()
	if errors.Is(err, io.EOF) {
		return nil, nil, errs.E(errs.Invalid, op, "an upload without a message")
	}
	if err != nil {
		return nil, nil, err
	}
	if err := artifacts.CheckDigest(op, first.Digest); err != nil {
		return nil, nil, err
	}
	pending := first.Data
	return first, func() ([]byte, error) {
		if len(pending) > 0 {
			d := pending
			pending = nil
			return d, nil
		}
		m, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		return m.Data, nil
	}, nil
}

func (s *server) Upload(stream grpc.ClientStreamingServer[v1.UploadBlobRequest, v1.UploadBlobResponse]) error {
	const op = "upload blob"
	ctx := stream.Context()
	first, next, err := begin(stream)
	if err != nil {
		return err
	}
	p := service.CallerOf(ctx)
	if first.Herd == "" {
		return errs.E(errs.Invalid, op, "whose blob it is, is not said").WithField("herd")
	}
	if !p.InHerd(first.Herd) {
		return errs.E(errs.Denied, op, "%s may not act in herd %q", p, first.Herd).WithField("herd")
	}
	mode := barn.Linearizable
	if first.Passing {
		if !p.IsNode() {
			return errs.E(errs.Denied, op, "only nodes store the blobs of checkpoints").WithField("passing")
		}
		mode = barn.Stale // The entry that adopts the blob looks again.
	}
	v, err := s.h.Barn.View(ctx, mode)
	if err != nil {
		return err
	}
	if ok, err := mayOwn(v, p, first.Herd); err != nil {
		return err
	} else if !ok {
		return errs.E(errs.NotFound, op, "there is no herd %q", first.Herd).WithField("herd").
			WithHint("`runink herd list` shows them; an operator makes one with `runink herd put %s`", first.Herd)
	}
	free, err := s.h.ReserveBlob(ctx, first.Herd, first.Digest, first.Size)
	if errors.Is(err, errs.Exhausted) && p.IsNode() && !first.Passing {
		// A node waits for room on a disk. For a quota a run that ends must fail, so that somebody learns of it.
		err = errs.E(errs.Denied, "", "%w", err)
	}
	if err != nil {
		return err
	}
	defer free()
	var copies int
	if first.Passing {
		copies, err = s.h.Blobs.Pass(ctx, first.Herd, first.Digest, first.Size, next)
	} else {
		copies, err = s.h.Blobs.Upload(ctx, p.String(), first.Herd, first.Digest, first.Size, first.Offset, next)
	}
	if err != nil {
		return err
	}
	return stream.SendAndClose(&v1.UploadBlobResponse{Digest: first.Digest, Size: first.Size, Copies: int32(copies)})
}

// mayOwn reports whether a caller's blobs may be a herd's: there is such a herd, or it is an operator
// who uploads a release or a system for nodes.
func mayOwn(v barn.View, p service.Caller, herd string) (bool, error) {
	if herd == release.Owner || herd == system.Owner {
		return p.Role == service.Operator, nil
	}
	_, ok, err := identity.ReadHerd(v, herd)
	return ok, err
}

func (s *server) Replicate(stream grpc.ClientStreamingServer[v1.UploadBlobRequest, v1.UploadBlobResponse]) error {
	first, next, err := begin(stream)
	if err != nil {
		return err
	}
	if err := s.h.Blobs.Receive(stream.Context(), first, next); err != nil {
		return err
	}
	return stream.SendAndClose(&v1.UploadBlobResponse{Digest: first.Digest, Size: first.Size, Copies: 1})
}

func (s *server) Committed(ctx context.Context, _ *v1.CommittedIndexRequest) (*v1.CommittedIndexResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	return &v1.CommittedIndexResponse{Index: v.Index()}, nil
}

func (s *server) Download(req *v1.DownloadBlobRequest, stream grpc.ServerStreamingServer[v1.DownloadBlobResponse]) error {
	const op = "download blob"
	ctx := stream.Context()
	hidden, err := s.readable(ctx, req)
	if err != nil {
		return err
	}
	if len(hidden.Columns) > 0 {
		return s.sendMasked(req, hidden, stream)
	}
	r, size, err := s.h.Blobs.OpenAt(ctx, req.Digest, req.Offset, req.Local && service.CallerOf(ctx).Role == service.Control)
	if err != nil {
		return err
	}
	defer r.Close()
	buf := make([]byte, artifacts.ChunkSize)
	for first := true; ; first = false {
		n, err := io.ReadFull(r, buf)
		if n > 0 || first {
			if serr := stream.Send(&v1.DownloadBlobResponse{Data: buf[:n], Size: size}); serr != nil {
				return serr
			}
		}
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return nil
		case err != nil:
			return errs.E(errs.Unavailable, op, "%w", err)
		}
	}
}

// followerLag is how long a control node that does not lead waits for its state to show why a caller
// may read a blob, before the time scale. What the leader answered a moment ago may not have arrived.
const followerLag = 2 * time.Second

// readable refuses what the caller may not read. It returns the personal data that the caller may not see.
func (s *server) readable(ctx context.Context, req *v1.DownloadBlobRequest) (hidden runs.Personal, err error) {
	const op = "download blob"
	p := service.CallerOf(ctx)
	if p.Role == service.Operator || p.Role == service.Control {
		return hidden, nil
	}
	for until := time.Now().Add(time.Duration(float64(followerLag) * s.h.TimeScale)); ; service.Wait(ctx, 10*time.Millisecond) {
		leads := s.h.Barn.IsLeader() // asked before the look
		v, err := s.h.Barn.View(ctx, barn.Stale)
		if err != nil {
			return hidden, err
		}
		hidden, ok, err := s.mayRead(ctx, v, p, req)
		if err == nil && !ok && leads {
			// It may have been replaced without having heard of it, and a node gives a slice up for "no".
			if v, err = s.h.Barn.View(ctx, barn.Linearizable); err == nil {
				hidden, ok, err = s.mayRead(ctx, v, p, req)
			}
		}
		if err != nil || ok {
			return hidden, err
		}
		switch {
		case ctx.Err() != nil:
			return hidden, ctx.Err()
		case !leads && time.Now().Before(until):
		case !leads && p.IsNode():
			return hidden, errs.E(errs.Unavailable, op, "this control node knows of no slice on %s that needs blob %s", p, req.Digest).WithHint("ask the control node that leads")
		default:
			return hidden, unreadable(v, p, req.Digest)
		}
	}
}

// mayRead reports whether a user or a node may read a blob.
func (s *server) mayRead(ctx context.Context, v barn.View, p service.Caller, req *v1.DownloadBlobRequest) (hidden runs.Personal, ok bool, err error) {
	b, ok, err := artifacts.Lookup(v, req.Digest)
	switch {
	case err != nil || !ok:
		return hidden, false, err
	case !p.IsNode():
		return s.userMayRead(ctx, v, p, b, req.Run)
	case b.OwnedBy(release.Owner), b.OwnedBy(system.Owner):
		return hidden, true, nil
	}
	ok, err = s.runs.Fetches(v, p.Name, req.Run, req.Digest)
	return hidden, ok, err
}
