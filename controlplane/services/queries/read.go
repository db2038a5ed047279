package queries

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"slices"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/catalog"
	"github.com/runink/runink/internal/data/rewrite"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// masks says how the files of a version are copied for a caller. The zero value stands for the stored files.
type masks struct {
	id      string
	request rewrite.Request
}

func (m masks) hides(column string) bool {
	return slices.ContainsFunc(m.request.Fields, func(f plan.Field) bool { return f.Name == column && f.PII != "" })
}

func masksFor(r barn.Reader, caller service.Caller, t *metastore.Table, version int) (masks, error) {
	schema, err := t.SchemaOf(r, version)
	if err != nil || caller.CanReadPersonalData(t.Herd) {
		return masks{}, err
	}
	inCatalog, err := catalog.PersonalColumns(r, t.Herd, plan.TableScheme+t.Table)
	if err != nil {
		return masks{}, err
	}
	schema = schema.WithMarks(t.Schema.Marks()).WithMarks(inCatalog)
	if len(schema.Marks()) == 0 {
		return masks{}, nil
	}
	text, err := json.Marshal(schema)
	sum := sha256.Sum256(text)
	return masks{hex.EncodeToString(sum[:16]), rewrite.Request{Sink: schema.Sink(t.Table), Fields: schema.Fields, Mask: true, KeepTypes: true}}, err
}

// Read implements QueryService.
func (s *server) Read(req *v1.ReadQueryFilesRequest, stream grpc.ServerStreamingServer[v1.ReadQueryFilesResponse]) error {
	ctx := stream.Context()
	m, digests, err := s.authorizeRead(ctx, req)
	if err != nil {
		return err
	}
	send := func(data []byte) error { return stream.Send(&v1.ReadQueryFilesResponse{Data: data}) }
	for i, digest := range digests {
		if m.id == "" {
			err = s.sendStored(ctx, digest, send)
		} else {
			err = s.copies.Send(ctx, s.h, &v1.DownloadBlobRequest{Digest: digest}, m.request, send)
		}
		if err != nil {
			return errs.Wrap("read table "+req.GetTable(), service.HideDigestIn(err, digest, req.Files[i]))
		}
		if err := stream.Send(&v1.ReadQueryFilesResponse{End: true}); err != nil {
			return err
		}
	}
	return nil
}

// authorizeRead checks that the files belong to the version that the caller has resolved. Another version may have other marks.
// It returns their digests.
func (s *server) authorizeRead(ctx context.Context, req *v1.ReadQueryFilesRequest) (masks, []string, error) {
	op := "read table " + req.GetTable()
	caller := service.CallerOf(ctx)
	if err := service.RequireHerd(ctx, req.GetHerd(), "herd "+req.GetHerd()); err != nil {
		return masks{}, nil, err
	}
	v, err := s.view(ctx, req.GetHerd())
	if err != nil {
		return masks{}, nil, err
	}
	r, _, err := records.Get(v, recordKey(req.GetHerd(), req.GetQuery()))
	if err != nil {
		return masks{}, nil, err
	}
	i := slices.IndexFunc(r.Tables, func(read tableRead) bool { return read.Name == req.GetTable() })
	if i < 0 || r.Principal != caller.String() {
		return masks{}, nil, errs.E(errs.Denied, op, "%s has not resolved the table in query %d", caller, req.GetQuery()).WithHint("call Resolve first")
	}
	t, err := metastore.Read(v, metastore.Name{Herd: req.GetHerd(), Table: req.GetTable()})
	if err != nil {
		return masks{}, nil, err
	}
	m, err := masksFor(v, caller, &t, r.Tables[i].Version)
	if err != nil {
		return masks{}, nil, err
	}
	digests, err := s.requestedDigests(v, &t, r.Tables[i].Version, req.GetFiles())
	if err != nil {
		return masks{}, nil, err
	}
	if m.id != req.GetMasks() || slices.Contains(digests, "") {
		return masks{}, nil, errs.E(errs.Conflict, op, "its files or masks have changed").WithHint("run the query again")
	}
	if (plan.Schema{Fields: m.request.Fields}).HasTokens() {
		m.request.MaskKey, err = s.h.Secrets.MaskKey(v, t.Herd)
	}
	return m, digests, err
}

// requestedDigests returns the digest for each name that Resolve has given a file, or "" if the version has no such file.
func (s *server) requestedDigests(v barn.View, t *metastore.Table, version int, names []string) (digests []string, _ error) {
	opaque, err := s.h.OpaqueDigests(v, t.Herd)
	if err != nil {
		return nil, err
	}
	all, err := digestsOf(v, t, version)
	byName := map[string]string{}
	for _, digest := range all {
		byName[opaque.Hide(digest)] = digest
	}
	for _, name := range names {
		digests = append(digests, byName[name])
	}
	return digests, err
}

func (s *server) sendStored(ctx context.Context, digest string, send func([]byte) error) error {
	r, size, err := s.h.Blobs.Read(ctx, digest, 0, false)
	if err != nil {
		return err
	}
	defer r.Close()
	chunk := make([]byte, min(size+1, artifacts.ChunkSize))
	for {
		n, err := r.Read(chunk)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if sendErr := send(chunk[:n]); sendErr != nil || err != nil {
			return sendErr
		}
	}
}
