package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/sdk/connector"
)

const (
	// publishedKey is the object metadata key that lists the IDs of the object's current and earlier publications.
	// If an old publication is retried, it finds its ID in the list and does not overwrite newer data.
	publishedKey     = "runink-published"
	maxRememberedIDs = 16 // S3 allows only 2 KiB of metadata

	// partSize is the part size of a multipart upload. Objects up to this size are uploaded in a single request.
	partSize = 8 << 20
	maxParts = 10_000 // S3's limit
)

const (
	// maxConcurrentUploads is the number of objects that are uploaded concurrently. The time for a small object is
	// mostly the latency of its two requests.
	maxConcurrentUploads = s3client.MaxConnections
	// parallelism is the number of parts of one object that are uploaded concurrently.
	parallelism = 4
	// multipartWeight is the number of uploads that a multipart upload counts as, because it has several requests in
	// flight.
	multipartWeight = parallelism
)

// Publish implements connector.Sink. An upload replaces its object atomically when it completes. If a publication
// has several objects, a retry skips the ones that were already written.
func (s *store) Publish(ctx context.Context, e connector.Endpoint, pub connector.Publication) error {
	p, err := s.publication(ctx, e, pub.ID)
	if err != nil {
		return err
	}
	files, err := pub.Files(e)
	if err != nil {
		return err
	}
	var uris []string
	for _, f := range files {
		uris = append(uris, f.URI)
	}
	return p.replacing(ctx, e.FileOwner, uris, func() error { return p.uploadAll(ctx, files) })
}

func (p *publication) uploadAll(ctx context.Context, files []connector.File) error {
	g, ctx := errgroup.WithContext(ctx)
	slots := semaphore.NewWeighted(maxConcurrentUploads)
	for _, f := range files {
		weight := int64(1)
		if f.Size > partSize {
			weight = multipartWeight
		}
		if err := slots.Acquire(ctx, weight); err != nil {
			return cmp.Or(g.Wait(), err)
		}
		g.Go(func() error {
			defer slots.Release(weight)
			target := p.target
			target.key = keyOf(f.URI)
			u := upload{client: p.client, target: target, content: f}
			return s3client.Explain(u.publish(ctx, p.id), "write %s", f.URI)
		})
	}
	return g.Wait()
}

// publish writes the object, unless this publication has already written it.
func (u *upload) publish(ctx context.Context, id string) (err error) {
	mode := quotedETag
	var rejectedETag *string // the ETag with which the last attempt was rejected
	for range s3client.MaxAttempts {
		if err = u.inspect(ctx); err != nil {
			return err
		}
		if slices.Contains(u.publicationIDs, id) {
			return nil
		}
		u.publicationIDs = append([]string{id}, u.publicationIDs[:min(len(u.publicationIDs), maxRememberedIDs-1)]...)
		currentETag := u.ifMatch
		if currentETag != nil && rejectedETag != nil && *currentETag == *rejectedETag { // the ETag was correct but was rejected, so try the next form of the precondition
			mode = min(mode+1, unconditional)
		}
		u.setPreconditions(mode)
		if err = u.write(ctx); err == nil {
			return nil
		}
		rejectedETag = nil
		switch s3client.HTTPStatus(err) {
		case http.StatusNotImplemented:
			mode = unconditional
		case http.StatusPreconditionFailed:
			rejectedETag = currentETag // the object may also have been overwritten, possibly by this publication if a response was lost
		case http.StatusConflict: // another client is writing the object
		default:
			if !isGone(err) {
				return err
			}
		}
	}
	return err
}

// preconditionMode is the form of an upload's If-Match precondition. The modes are in order of preference.
type preconditionMode int

const (
	quotedETag   preconditionMode = iota
	unquotedETag                  // Ceph 16 accepts an ETag only without quotes
	unconditional
)

func (u *upload) setPreconditions(mode preconditionMode) {
	switch {
	case mode == unconditional:
		u.ifMatch, u.ifNoneMatch = nil, nil
	case mode == unquotedETag && u.ifMatch != nil:
		u.ifMatch = aws.String(strings.Trim(*u.ifMatch, `"`))
	}
}

// isGone reports whether err means that the multipart upload or its target object no longer exists.
func isGone(err error) bool {
	api, ok := errors.AsType[smithy.APIError](err)
	return ok && (api.ErrorCode() == "NoSuchUpload" || api.ErrorCode() == "NoSuchKey")
}

// upload writes an object.
type upload struct {
	client         *s3.Client
	target         parsedEndpoint
	content        connector.File
	publicationIDs []string
	// The preconditions make the upload fail if the object has been created or replaced since it was inspected.
	ifMatch, ifNoneMatch *string
}

// inspect looks up which publications wrote the existing object.
func (u *upload) inspect(ctx context.Context) error {
	u.publicationIDs, u.ifMatch, u.ifNoneMatch = nil, nil, nil
	old, err := u.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &u.target.bucket, Key: &u.target.key})
	switch {
	case err == nil:
		u.publicationIDs, u.ifMatch = strings.Fields(old.Metadata[publishedKey]), old.ETag
	case s3client.HTTPStatus(err) == http.StatusNotFound:
		u.ifNoneMatch = aws.String("*")
	case s3client.HTTPStatus(err) == http.StatusForbidden:
		// The user has write-only access and cannot inspect the object, so replace it unconditionally. A retry just
		// writes the same content again.
	default:
		return err
	}
	return nil
}

func (u *upload) metadata() map[string]string {
	return map[string]string{publishedKey: strings.Join(u.publicationIDs, " ")}
}

func (u *upload) write(ctx context.Context) error {
	if u.content.Size > partSize {
		return u.writeParts(ctx)
	}
	body, sum, err := s3client.Body(u.content, 0, u.content.Size)
	if err != nil {
		return err
	}
	_, err = u.client.PutObject(ctx, &s3.PutObjectInput{
		Bucket: &u.target.bucket, Key: &u.target.key, Metadata: u.metadata(),
		Body: body, ContentMD5: sum, IfMatch: u.ifMatch, IfNoneMatch: u.ifNoneMatch,
	})
	return err
}

func (u *upload) writeParts(ctx context.Context) (err error) {
	created, err := u.client.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: &u.target.bucket, Key: &u.target.key, Metadata: u.metadata()})
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, u.abort(ctx, created.UploadId))
		}
	}()
	size := max(partSize, (u.content.Size+maxParts-1)/maxParts)
	parts := make([]types.CompletedPart, (u.content.Size+size-1)/size)
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelism)
	for i := range parts {
		g.Go(func() error {
			offset, number := int64(i)*size, aws.Int32(int32(i+1))
			body, sum, err := s3client.Body(u.content, offset, min(size, u.content.Size-offset))
			if err != nil {
				return err
			}
			out, err := u.client.UploadPart(gctx, &s3.UploadPartInput{
				Bucket: &u.target.bucket, Key: &u.target.key, UploadId: created.UploadId, PartNumber: number,
				Body: body, ContentMD5: sum,
			})
			if err != nil {
				return err
			}
			parts[i] = types.CompletedPart{
				PartNumber: number, ETag: out.ETag,
				ChecksumCRC32: out.ChecksumCRC32, ChecksumCRC32C: out.ChecksumCRC32C, ChecksumCRC64NVME: out.ChecksumCRC64NVME,
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	_, err = u.client.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{
		Bucket: &u.target.bucket, Key: &u.target.key, UploadId: created.UploadId,
		MultipartUpload: &types.CompletedMultipartUpload{Parts: parts}, IfMatch: u.ifMatch, IfNoneMatch: u.ifNoneMatch,
	})
	return err
}

// abort removes the parts of a failed upload. Otherwise, S3 would store them and charge for them indefinitely.
func (u *upload) abort(ctx context.Context, id *string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	_, err := u.client.AbortMultipartUpload(ctx, &s3.AbortMultipartUploadInput{Bucket: &u.target.bucket, Key: &u.target.key, UploadId: id})
	if err != nil && !isGone(err) {
		return fmt.Errorf("abort the multipart upload: %w", err)
	}
	return nil
}
