package agent

import (
	"context"
	"errors"
	"io"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
)

func bucketRequest(r *apiv1.SignedRequest) bucket.Request {
	return bucket.Request{URL: r.Url, Headers: r.Headers, CA: r.Ca}
}

// getObject downloads from the S3 store.
func (c *blobClient) getObject(ctx context.Context, signedReq *apiv1.SignedRequest, dst *download) error {
	r, _, err := c.objects.Get(ctx, bucketRequest(signedReq), dst.req.Offset)
	if err == nil {
		defer r.Close()
		_, err = io.Copy(dst, r)
	}
	if errors.Is(err, errs.Unavailable) && ctx.Err() == nil {
		dst.onStall(err)
	}
	return err
}

// putObject uploads a blob to the S3 store. If done is false, the blob must be uploaded through a control node
// instead.
func (c *blobClient) putObject(ctx context.Context, f io.ReaderAt, blob *apiv1.DirectBlobRequest) (done bool, err error) {
	api, requestedAt := apiv1.NewArtifactServiceClient(c.node.API()), time.Now()
	grant, err := api.Grant(ctx, blob)
	if err != nil || grant.Put == nil {
		return false, err
	}
	if err := c.objects.Put(ctx, bucketRequest(grant.Put), io.NewSectionReader(f, 0, blob.Size), blob.Size); err != nil {
		return false, err
	}
	if !blob.Passing || time.Since(requestedAt).Milliseconds() >= grant.ConfirmAfterMs {
		_, err = api.Confirm(ctx, blob)
	}
	return err == nil, err
}
