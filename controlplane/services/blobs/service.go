// Package blobs serves ArtifactService: uploads and downloads of bundles, inputs and outputs, with masks for viewers.
package blobs

import (
	"context"
	"errors"
	"io"
	"sync"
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
	members, operators := service.Members(), service.AtLeast(service.Operator)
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
			v1.ArtifactService_Grant_FullMethodName:        {Allow: service.Nodes(), Herd: service.InHandler},
			v1.ArtifactService_Confirm_FullMethodName:      {Allow: service.Nodes(), Herd: service.InHandler},
			v1.ArtifactService_Backlog_FullMethodName:      {Allow: []service.Role{service.Control}, Route: service.ToAny},
			v1.ArtifactService_GetStore_FullMethodName:     {Allow: operators},
			v1.ArtifactService_SetStore_FullMethodName:     {Allow: operators},
		},
		New:        func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r, copies: newMaskedCopies()} },
		Commands:   artifacts.Register,
		FromBackup: artifacts.Inherit,
		Restoring:  keepStore,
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

	copies  maskedCopies
	setting sync.Mutex // a change of the store takes two entries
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
	if known {
		// What is lost is uploaded again.
		if lost, err := s.h.Blobs.Lost(ctx, req.Digest); err != nil || !lost {
			return &v1.StatBlobResponse{Size: b.Size, Complete: true, Uploaded: b.Size}, err
		}
	}
	// The herd is a part of a file's name.
	if ok, err := mayOwn(v, p, herd); err != nil || !ok {
		return &v1.StatBlobResponse{}, err
	}
	if direct, err := artifacts.WritesObjects(v); err != nil || direct {
		return &v1.StatBlobResponse{Direct: direct}, err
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
	ctx := stream.Context()
	first, next, err := begin(stream)
	if err != nil {
		return err
	}
	free, err := s.admit(ctx, first)
	if err != nil {
		return err
	}
	defer free()
	var copies int
	if first.Passing {
		copies, err = s.h.Blobs.Pass(ctx, first.Herd, first.Digest, first.Size, next)
	} else {
		copies, err = s.h.Blobs.Upload(ctx, service.CallerOf(ctx).String(), first.Herd, first.Digest, first.Size, first.Offset, next)
	}
	if err != nil {
		return err
	}
	return stream.SendAndClose(&v1.UploadBlobResponse{Digest: first.Digest, Size: first.Size, Copies: int32(copies), Direct: copies == 0})
}

func (s *server) Grant(ctx context.Context, req *v1.DirectBlobRequest) (*v1.GrantBlobResponse, error) {
	free, err := s.admit(ctx, req)
	if err != nil {
		return nil, err
	}
	defer free()
	return s.h.Blobs.Grant(ctx, req)
}

func (s *server) Confirm(ctx context.Context, req *v1.DirectBlobRequest) (*v1.ConfirmBlobResponse, error) {
	free, err := s.admit(ctx, req)
	if err != nil {
		return nil, err
	}
	defer free()
	return &v1.ConfirmBlobResponse{}, s.h.Blobs.Confirm(ctx, service.CallerOf(ctx).String(), req)
}

// announced is a request that says which blob is going to be stored.
type announced interface {
	GetDigest() string
	GetSize() int64
	GetHerd() string
	GetPassing() bool
}

// admit refuses a blob that the caller may not store. It reserves room in the herd's quota until free is called.
func (s *server) admit(ctx context.Context, blob announced) (free func(), err error) {
	const op = "upload blob"
	p, herd := service.CallerOf(ctx), blob.GetHerd()
	if herd == "" {
		return nil, errs.E(errs.Invalid, op, "whose blob it is, is not said").WithField("herd")
	}
	if !p.InHerd(herd) {
		return nil, errs.E(errs.Denied, op, "%s may not act in herd %q", p, herd).WithField("herd")
	}
	if blob.GetPassing() && !p.IsNode() {
		return nil, errs.E(errs.Denied, op, "only nodes store the blobs of checkpoints").WithField("passing")
	}
	// Also for a passing blob: a leader that was replaced cannot keep it from its successor's sweep.
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	if ok, err := mayOwn(v, p, herd); err != nil {
		return nil, err
	} else if !ok {
		return nil, errs.E(errs.NotFound, op, "there is no herd %q", herd).WithField("herd").
			WithHint("`runink herd list` shows them; an operator makes one with `runink herd put %s`", herd)
	}
	free, err = s.h.ReserveBlob(ctx, herd, blob.GetDigest(), blob.GetSize())
	if errors.Is(err, errs.Exhausted) && p.IsNode() && !blob.GetPassing() {
		// A node waits for room on a disk. For a quota a run that ends must fail, so that somebody learns of it.
		err = errs.E(errs.Denied, "", "%w", err)
	}
	return free, err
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
	if req.Direct && service.CallerOf(ctx).IsNode() {
		get, err := s.h.Blobs.SignRead(ctx, req.Digest, req.Offset)
		if err != nil {
			return err
		}
		if get != nil {
			return stream.Send(&v1.DownloadBlobResponse{Get: get})
		}
	}
	r, size, err := s.h.Blobs.Read(ctx, req.Digest, req.Offset, req.Local && service.CallerOf(ctx).Role == service.Control)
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
			return unread(op, err)
		}
	}
}

// unread is the error of a blob that could not be read to its end. Unless the blob is damaged, the caller should try again.
func unread(op string, err error) error {
	if errors.Is(err, errs.Corrupt) {
		return errs.Wrap(op, err)
	}
	return errs.E(errs.Unavailable, op, "%w", err)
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
