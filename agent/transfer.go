package agent

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/runink/runink/agent/cache"
	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
)

// uploadChunk is the payload size of one upload message. artifact.proto allows up to 1 MiB.
const uploadChunk = 256 << 10

// blobClient implements workload.Blobs.
type blobClient struct {
	node workload.Node
	// objects is the client for the cluster's S3 store. The agent has no credentials, so a control node signs each
	// request.
	objects      bucket.Client
	lastBlobInS3 atomic.Bool               // the last checkpoint blob went to the S3 store
	diskFault    atomic.Pointer[diskFault] // the latest download that found no space
}

// Fetch downloads a blob starting at req.Offset, resuming after interruptions. It calls onStall whenever a write to
// w fails or the S3 store is unavailable.
func (c *blobClient) Fetch(ctx context.Context, log *slog.Logger, req *apiv1.DownloadBlobRequest, w io.Writer, onStall func(error)) error {
	dst := &download{req: req, w: w, onStall: onStall, fault: &c.diskFault}
	return c.node.Retry(ctx, log, "fetch blob", func(ctx context.Context) error {
		req.Direct = !cache.IsAfterMismatch(ctx) // A control node must see the damage to repair it.
		signedReq, err := c.downloadFromControlNode(ctx, dst)
		if err != nil || signedReq == nil {
			return err
		}
		if err := c.getObject(ctx, signedReq, dst); !errors.Is(err, errs.NotFound) {
			return err
		}
		req.Direct = false // A control node may still have the blob. If not, its error says what is missing.
		_, err = c.downloadFromControlNode(ctx, dst)
		return err
	})
}

// download writes a blob's bytes to w, and advances the request's offset so that a retry resumes there.
type download struct {
	req     *apiv1.DownloadBlobRequest
	w       io.Writer
	onStall func(error)
	fault   *atomic.Pointer[diskFault]
}

func (d *download) Write(p []byte) (int, error) {
	n, err := d.w.Write(p)
	d.req.Offset += int64(n)
	if errors.Is(err, errs.Exhausted) {
		d.fault.Store(&diskFault{err, time.Now()})
	}
	if err != nil {
		err = errs.E(errs.Exhausted, "", "write to the cache: %w", err)
		d.onStall(err)
	}
	return n, err
}

// downloadFromControlNode downloads a blob from a control node. If the control node redirects to the S3 store
// instead, it returns the signed request.
func (c *blobClient) downloadFromControlNode(ctx context.Context, dst *download) (*apiv1.SignedRequest, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := apiv1.NewArtifactServiceClient(c.node.API()).Download(ctx, dst.req)
	if err != nil {
		return nil, err
	}
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil, nil
		}
		if err != nil || m.Get != nil {
			return m.GetGet(), err
		}
		if _, err := dst.Write(m.Data); err != nil {
			return nil, err
		}
	}
}

// PutTemporary stores a checkpoint blob durably, without an entry in Barn. The blob is removed after
// artifacts.TemporaryTTL unless a committed checkpoint references it by then. If the store is out of space or quota,
// or is unavailable, PutTemporary calls onStall and retries.
func (c *blobClient) PutTemporary(ctx context.Context, log *slog.Logger, herd string, f *os.File, digest string, size int64, onStall func(error)) error {
	return c.node.Retry(ctx, log, "store checkpoint blob", func(ctx context.Context) error {
		err := c.putTemporaryOnce(ctx, f, &apiv1.DirectBlobRequest{Digest: digest, Size: size, Herd: herd, Passing: true})
		if errs.IsAny(err, errs.Exhausted, errs.Unavailable) {
			onStall(err)
		}
		return err
	})
}

// putTemporaryOnce makes one attempt for PutTemporary. It first tries the destination that took the previous blob,
// either the S3 store or a control node. This saves the round trip that would determine the destination.
func (c *blobClient) putTemporaryOnce(ctx context.Context, f *os.File, blob *apiv1.DirectBlobRequest) error {
	if c.lastBlobInS3.Load() {
		if done, err := c.putObject(ctx, f, blob); done || err != nil {
			return err
		}
	}
	resp, err := uploadBlob(ctx, apiv1.NewArtifactServiceClient(c.node.API()), f, &apiv1.UploadBlobRequest{Digest: blob.Digest, Size: blob.Size, Herd: blob.Herd, Passing: true})
	if err == nil {
		c.lastBlobInS3.Store(resp.Direct)
	}
	return err
}

// uploadBlob sends f starting at head.Offset, and waits for the response.
func uploadBlob(ctx context.Context, api apiv1.ArtifactServiceClient, f io.ReaderAt, head *apiv1.UploadBlobRequest) (*apiv1.UploadBlobResponse, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := api.Upload(ctx)
	if err != nil {
		return nil, err
	}
	buf := make([]byte, min(head.Size+1, uploadChunk))
	r := io.NewSectionReader(f, head.Offset, head.Size-head.Offset)
	m := head
	for {
		n, err := io.ReadFull(r, buf)
		if err != nil && !errs.IsAny(err, io.EOF, io.ErrUnexpectedEOF) {
			return nil, err
		}
		m.Data = buf[:n]
		// Send does not return the cause of a failure, but CloseAndRecv does.
		if n > 0 || m == head {
			if serr := stream.Send(m); serr != nil {
				break
			}
		}
		if err != nil {
			break
		}
		m = &apiv1.UploadBlobRequest{}
	}
	return stream.CloseAndRecv()
}
