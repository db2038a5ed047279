package s3

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/sdk/connector"
)

// A staged file is a multipart upload that has not been completed, so no reader sees it. A chunk is one of its parts.

var _ connector.Stager = (*store)(nil)

// stagingAt returns the chunks that a server accepts. They leave the highest part numbers for ownership marks.
// Cloudflare R2 completes an upload only if all parts but the last have one size.
func stagingAt(address string) *connector.Staging {
	isR2 := strings.Contains(strings.ToLower(address), ".r2.cloudflarestorage.com:")
	return &connector.Staging{MaxChunks: maxParts - markNumbers, MinChunkBytes: 5 << 20, EqualChunks: isR2}
}

// stagedPart is the Detail of a receipt.
type stagedPart struct {
	ETag      *string `json:"etag"`
	CRC32     *string `json:"crc32,omitempty"`
	CRC32C    *string `json:"crc32c,omitempty"`
	CRC64NVME *string `json:"crc64,omitempty"`
	// At is when the part was uploaded, by the server's clock, in Unix seconds.
	At int64 `json:"at"`
}

func (p stagedPart) completed(number int) types.CompletedPart {
	return types.CompletedPart{PartNumber: aws.Int32(int32(number)), ETag: p.ETag, ChecksumCRC32: p.CRC32, ChecksumCRC32C: p.CRC32C, ChecksumCRC64NVME: p.CRC64NVME}
}

// publication holds what the operations on the uploads of one run's sink have in common.
type publication struct {
	client *s3.Client
	target parsedEndpoint
	id     string
}

func (s *store) publication(ctx context.Context, e connector.Endpoint, id string) (*publication, error) {
	c, target, err := s.open(ctx, e)
	return &publication{c, target, id}, err
}

// Stage implements connector.Stager.
func (s *store) Stage(ctx context.Context, e connector.Endpoint, id string, chunks []connector.Chunk) ([]connector.Receipt, error) {
	p, err := s.publication(ctx, e, id)
	if err != nil {
		return nil, err
	}
	uploads, err := p.startUploads(ctx, chunks)
	if err != nil {
		return nil, err
	}
	receipts := make([]connector.Receipt, len(chunks))
	err = concurrently(ctx, len(chunks), func(ctx context.Context, i int) (err error) {
		chunk := chunks[i]
		if chunk.Upload == "" {
			chunk.Upload = *uploads[chunk.URI]
		}
		receipts[i], err = p.uploadChunk(ctx, chunk)
		return s3client.Explain(err, "write %s", chunk.URI)
	})
	return receipts, err
}

// concurrently calls do for the numbers 0 to n-1, and stops after the first error.
func concurrently(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	g, running := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentUploads)
	for i := 0; i < n && running.Err() == nil; i++ {
		g.Go(func() error { return do(running, i) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

// startUploads starts an upload for each file whose chunks have none, and returns their IDs by URI.
func (p *publication) startUploads(ctx context.Context, chunks []connector.Chunk) (map[string]*string, error) {
	var uris []string
	uploads := map[string]*string{}
	for _, chunk := range chunks {
		if chunk.Upload == "" && uploads[chunk.URI] == nil {
			uris, uploads[chunk.URI] = append(uris, chunk.URI), new(string)
		}
	}
	return uploads, concurrently(ctx, len(uris), func(ctx context.Context, i int) (err error) {
		*uploads[uris[i]], err = p.startUpload(ctx, keyOf(uris[i]))
		return s3client.Explain(err, "write %s", uris[i])
	})
}

func (p *publication) startUpload(ctx context.Context, key string) (string, error) {
	in := &s3.CreateMultipartUploadInput{Bucket: &p.target.bucket, Key: &key, Metadata: map[string]string{publishedKey: p.id}}
	created, err := p.client.CreateMultipartUpload(ctx, in)
	if err != nil {
		return "", err
	}
	upload, mark := aws.ToString(created.UploadId), markOf(p.id)
	_, err = p.uploadPart(ctx, key, upload, mark.number, make([]byte, mark.size))
	return upload, err
}

func (p *publication) uploadPart(ctx context.Context, key, upload string, number int32, data []byte) (*s3.UploadPartOutput, error) {
	body, sum, err := s3client.Body(bytes.NewReader(data), 0, int64(len(data)))
	if err != nil {
		return nil, err
	}
	out, err := p.client.UploadPart(ctx, &s3.UploadPartInput{Bucket: &p.target.bucket, Key: &key, UploadId: &upload, PartNumber: &number, Body: body, ContentMD5: sum})
	if isGone(err) { // Another attempt starts a new upload.
		return nil, &connector.Error{Err: errUploadGone, Hint: lifecycleHint}
	}
	return out, err
}

func (p *publication) uploadChunk(ctx context.Context, chunk connector.Chunk) (connector.Receipt, error) {
	out, err := p.uploadPart(ctx, keyOf(chunk.URI), chunk.Upload, int32(chunk.Number), chunk.Data)
	if err != nil {
		return connector.Receipt{}, err
	}
	at, ok := awsmiddleware.GetServerTime(out.ResultMetadata)
	if !ok {
		at = time.Now()
	}
	detail, err := json.Marshal(stagedPart{ETag: out.ETag, CRC32: out.ChecksumCRC32, CRC32C: out.ChecksumCRC32C, CRC64NVME: out.ChecksumCRC64NVME, At: at.Unix()})
	return connector.Receipt{Upload: chunk.Upload, Detail: string(detail)}, err
}
