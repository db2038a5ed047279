// Package blobs serves ArtifactService, which uploads and downloads bundles, inputs and outputs. It masks personal
// data for viewers.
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
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/node/release"
	"github.com/runink/runink/internal/node/system"
	"github.com/runink/runink/internal/retry"
)

// Service defines ArtifactService.
func Service() service.Definition {
	members, operators := service.UserAndNodeRoles(), service.AtLeast(service.Operator)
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
			v1.ArtifactService_Grant_FullMethodName:        {Allow: service.NodeRoles(), Herd: service.InHandler},
			v1.ArtifactService_Confirm_FullMethodName:      {Allow: service.NodeRoles(), Herd: service.InHandler},
			v1.ArtifactService_SignScratch_FullMethodName:  {Allow: service.NodeRoles()},
			v1.ArtifactService_Backlog_FullMethodName:      {Allow: []service.Role{service.Control}, Route: service.ToAny},
			v1.ArtifactService_GetStore_FullMethodName:     {Allow: operators},
			v1.ArtifactService_SetStore_FullMethodName:     {Allow: operators},
		},
		New:        func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r, copies: NewMaskedCopies()} },
		Commands:   artifacts.Register,
		FromBackup: artifacts.Inherit,
		Restoring:  keepStore,
		HerdDeleted: func(tx *barn.Tx, _ barn.Meta, herd string) error {
			if !tx.Has(feature.HerdPurge) {
				return nil
			}
			return artifacts.Disown(tx, herd)
		},
	}
}

// server implements ArtifactService.
//
// Read access to blobs follows these rules:
//
//   - Operators and control nodes may read any blob.
//   - An API key may read a blob that was stored for its herd or that a run in its herd refers to. Viewers are
//     restricted further; see mask.go.
//   - Any other node may read releases and the blobs that its slices need.
//
// Knowing a blob's digest does not grant access. A blob that the caller may not read is reported as not found.
type server struct {
	v1.UnimplementedArtifactServiceServer
	h    *service.Host
	runs *runs.Manager

	copies  MaskedCopies
	storeMu sync.Mutex // serializes store changes, each of which takes two Raft entries
}

func (s *server) Stat(ctx context.Context, req *v1.StatBlobRequest) (*v1.StatBlobResponse, error) {
	caller := service.CallerOf(ctx)
	if req.Local && caller.Role == service.Control {
		size, ok, err := s.h.Blobs.PinLocalCopy(req.Digest)
		return &v1.StatBlobResponse{Size: size, Complete: ok, Uploaded: s.h.Blobs.Received(req.Digest, "")}, err
	}
	herd := req.Herd
	if herd == "" {
		herd = caller.Herd
	} else if !caller.InHerd(herd) {
		return nil, errs.E(errs.Denied, "stat blob", "%s does not have access to herd %q", caller, herd).WithField("herd")
	}
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	b, ok, err := artifacts.Lookup(v, req.Digest)
	if err != nil {
		return nil, err
	}
	// A temporary blob does not count as stored, because it may be deleted as soon as its checkpoint no longer needs
	// it. A caller that needs the same content must upload its own copy.
	known := ok && (b.OwnedBy(herd) && !b.Temporary || herd == "" && (caller.Role == service.Operator || caller.Role == service.Control))
	if known {
		// Report a lost blob as missing, so that the caller uploads it again.
		if lost, err := s.h.Blobs.IsLost(ctx, req.Digest); err != nil || !lost {
			return &v1.StatBlobResponse{Size: b.Size, Complete: true, Uploaded: b.Size}, err
		}
	}
	// Validate the herd first, because its name becomes part of a file name.
	if ok, err := mayOwn(v, caller, herd); err != nil || !ok {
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

// readUploadHeader reads the first message of an upload, which describes the blob. It also returns a source that
// yields the data of all messages, including the first.
func readUploadHeader(stream blobStream) (*v1.UploadBlobRequest, artifacts.Source, error) {
	const op = "upload blob"
	first, err := stream.Recv()
	if errors.Is(err, io.EOF) {
		return nil, nil, errs.E(errs.Invalid, op, "the upload stream is empty")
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
	first, next, err := readUploadHeader(stream)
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
		copies, err = s.h.Blobs.UploadTemporary(ctx, first.Herd, first.Digest, first.Size, next)
	} else {
		copies, err = s.h.Blobs.Upload(ctx, service.CallerOf(ctx).String(), first.Herd, first.Digest, first.Size, first.Offset, next)
	}
	s.recordUpload(ctx, first.Size, err)
	if err != nil {
		return err
	}
	return stream.SendAndClose(&v1.UploadBlobResponse{Digest: first.Digest, Size: first.Size, Copies: int32(copies), Direct: copies == 0})
}

// recordUpload ignores failures that the request may have caused, such as a large file that does not fit.
func (s *server) recordUpload(ctx context.Context, size int64, err error) {
	isFull := errors.Is(err, errs.Exhausted) && size <= maxOrdinaryUpload
	if err == nil || ctx.Err() == nil && (errors.Is(err, errs.Unavailable) || isFull) {
		s.h.Submissions.Record(service.Uploads, err)
	}
}

// maxOrdinaryUpload is a size for which every healthy store has space.
const maxOrdinaryUpload = 64 << 20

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
	err = s.h.Blobs.Confirm(ctx, service.CallerOf(ctx).String(), req)
	s.recordUpload(ctx, req.Size, err)
	return &v1.ConfirmBlobResponse{}, err
}

// blobRequest is a request that describes a blob that is about to be stored.
type blobRequest interface {
	GetDigest() string
	GetSize() int64
	GetHerd() string
	GetPassing() bool
}

// admit checks that the caller may store a blob. On success it reserves space in the herd's quota until free is
// called.
func (s *server) admit(ctx context.Context, blob blobRequest) (free func(), err error) {
	const op = "upload blob"
	caller, herd := service.CallerOf(ctx), blob.GetHerd()
	if herd == "" {
		return nil, errs.E(errs.Invalid, op, "herd is required").WithField("herd")
	}
	if !caller.InHerd(herd) {
		return nil, errs.E(errs.Denied, op, "%s does not have access to herd %q", caller, herd).WithField("herd")
	}
	if blob.GetPassing() && !caller.IsNode() {
		return nil, errs.E(errs.Denied, op, "only nodes may store checkpoint blobs").WithField("passing")
	}
	// Temporary blobs also need a linearizable read, which confirms that this node is still the leader. A deposed
	// leader cannot protect a blob from the new leader's garbage collection.
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	if ok, err := mayOwn(v, caller, herd); err != nil {
		return nil, err
	} else if !ok {
		return nil, errs.E(errs.NotFound, op, "herd %q not found", herd).WithField("herd").
			WithHint("list the herds with `runink herd list`, or ask an operator to create one with `runink herd put %s`", herd)
	}
	free, err = s.h.ReserveBlob(ctx, herd, blob.GetDigest(), blob.GetSize())
	if errors.Is(err, errs.Exhausted) && caller.IsNode() && !blob.GetPassing() {
		// A node treats Exhausted as a full disk and waits for free space. Return Denied instead, so that a batch
		// run that exceeds the quota fails and the user notices.
		err = errs.E(errs.Denied, "", "%w", err)
	}
	return free, err
}

// mayOwn reports whether the caller may store blobs under the given owner. The owner must be an existing herd,
// unless an operator is uploading a release or a system (root file system) for nodes.
func mayOwn(v barn.View, caller service.Caller, herd string) (bool, error) {
	if herd == release.Owner || herd == system.Owner {
		return caller.Role == service.Operator, nil
	}
	_, ok, err := identity.ReadHerd(v, herd)
	return ok, err
}

func (s *server) Replicate(stream grpc.ClientStreamingServer[v1.UploadBlobRequest, v1.UploadBlobResponse]) error {
	first, next, err := readUploadHeader(stream)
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
	hidden, err := s.authorizeRead(ctx, req)
	if err != nil {
		return err
	}
	if err := s.auditDownload(ctx, req, hidden); err != nil {
		return err
	}
	if len(hidden.Columns) > 0 {
		return s.sendMasked(req, hidden, stream)
	}
	if req.Direct && service.CallerOf(ctx).IsNode() {
		signedGet, err := s.h.Blobs.SignRead(ctx, req.Digest, req.Offset)
		if err != nil {
			return err
		}
		if signedGet != nil {
			return stream.Send(&v1.DownloadBlobResponse{Get: signedGet})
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
		atEnd := errs.IsAny(err, io.EOF, io.ErrUnexpectedEOF)
		if err != nil && !atEnd {
			return readError(op, err) // the bytes before the error may be damaged too
		}
		if n > 0 || first {
			if serr := stream.Send(&v1.DownloadBlobResponse{Data: buf[:n], Size: size}); serr != nil {
				return serr
			}
		}
		if atEnd {
			return nil
		}
	}
}

// readError wraps an error that occurred while reading a blob. The result is retryable unless the blob is corrupt
// or lost.
func readError(op string, err error) error {
	if errs.IsAny(err, errs.Corrupt, errs.NotFound) {
		return errs.Wrap(op, err)
	}
	return errs.E(errs.Unavailable, op, "%w", err)
}

// followerLag is how long a follower waits for its replica to catch up before it denies access to a blob. The entry
// that grants access may have been committed by the leader only a moment ago. The value is multiplied by the time
// scale.
const followerLag = 2 * time.Second

// authorizeRead returns an error if the caller may not read the blob. Otherwise it returns the personal data that
// must be hidden from the caller.
func (s *server) authorizeRead(ctx context.Context, req *v1.DownloadBlobRequest) (hidden runs.PersonalData, err error) {
	const op = "download blob"
	caller := service.CallerOf(ctx)
	if caller.Role == service.Operator || caller.Role == service.Control {
		return hidden, nil
	}
	for deadline := time.Now().Add(s.h.TimeScale.Apply(followerLag)); ; retry.Sleep(ctx, 10*time.Millisecond) {
		isLeader := s.h.Barn.IsLeader() // check before taking the view
		v, err := s.h.Barn.View(ctx, barn.Stale)
		if err != nil {
			return hidden, err
		}
		hidden, ok, err := s.mayRead(ctx, v, caller, req)
		if err == nil && !ok && isLeader {
			// This node may have been deposed without knowing it. Confirm with a linearizable read, because an agent
			// abandons its slice when access is denied.
			if v, err = s.h.Barn.View(ctx, barn.Linearizable); err == nil {
				hidden, ok, err = s.mayRead(ctx, v, caller, req)
			}
		}
		if err != nil || ok {
			return hidden, err
		}
		switch {
		case ctx.Err() != nil:
			return hidden, ctx.Err()
		case !isLeader && time.Now().Before(deadline):
		case !isLeader && caller.IsNode():
			return hidden, errs.E(errs.Unavailable, op, "this control node does not know of a slice on %s that needs blob %s", caller, req.Digest).WithHint("send the request to the leader")
		default:
			return hidden, accessError(v, caller, req.Digest)
		}
	}
}

// mayRead reports whether a user or a node may read a blob.
func (s *server) mayRead(ctx context.Context, v barn.View, caller service.Caller, req *v1.DownloadBlobRequest) (hidden runs.PersonalData, ok bool, err error) {
	b, ok, err := artifacts.Lookup(v, req.Digest)
	switch {
	case err != nil || !ok:
		return hidden, false, err
	case !caller.IsNode():
		return s.userMayRead(ctx, v, caller, b, req.Run)
	case b.OwnedBy(release.Owner), b.OwnedBy(system.Owner):
		return hidden, true, nil
	}
	ok, err = s.runs.NeedsBlob(v, caller.Name, req.Run, req.Digest)
	return hidden, ok, err
}
