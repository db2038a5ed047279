package s3

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/sdk/connector"
)

// A killed task leaves uploads for which nobody has a receipt. Another run may be writing the same keys, and S3 does not
// show the metadata of an unfinished upload. Each upload therefore gets an extra part, whose number and size follow from
// the publication's ID. Completing the upload drops that part. Its ETag would not do, because under KMS that is no digest.

const (
	markNumbers  = 1000
	maxMarkBytes = 8 << 10
)

const sweepHint = "grant s3:ListBucketMultipartUploads, s3:ListMultipartUploadParts and s3:AbortMultipartUpload"

// ownerMark is the part that marks the uploads of a publication.
type ownerMark struct {
	number int32
	size   int64
}

func markOf(id string) ownerMark {
	sum := sha256.Sum256([]byte(id))
	h := binary.LittleEndian.Uint64(sum[:])
	return ownerMark{number: int32(maxParts - h%markNumbers), size: int64(1 + h/markNumbers%maxMarkBytes)}
}

// Abort implements connector.Stager.
func (s *store) Abort(ctx context.Context, e connector.Endpoint, id string) error {
	p, err := s.publication(ctx, e, id)
	if err != nil {
		return err
	}
	err = p.abortUploads(ctx)
	if s3client.HTTPStatus(err) == http.StatusForbidden {
		return connector.Invalid(sweepHint, "abort the uploads of %s: access denied", e.URI)
	}
	return s3client.Explain(err, "abort the uploads of %s", e.URI)
}

// placeholder matches a column or the file number in a sink's key.
var placeholder = regexp.MustCompile(`\{[^{}/]*\}`)

// keysOf returns the prefix and the pattern of the keys that a sink writes.
func keysOf(key string) (prefix string, pattern *regexp.Regexp) {
	literals := placeholder.Split(key, -1)
	prefix = literals[0]
	for i := range literals {
		literals[i] = regexp.QuoteMeta(literals[i])
	}
	return prefix, regexp.MustCompile("^" + strings.Join(literals, "[^/]*") + "$")
}

// abortUploads aborts the publication's unfinished uploads.
func (p *publication) abortUploads(ctx context.Context) error {
	prefix, pattern := keysOf(p.target.key)
	var uploads []types.MultipartUpload
	for pages := s3.NewListMultipartUploadsPaginator(p.client, &s3.ListMultipartUploadsInput{Bucket: &p.target.bucket, Prefix: &prefix}); pages.HasMorePages(); {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return err
		}
		uploads = append(uploads, slices.DeleteFunc(page.Uploads, func(u types.MultipartUpload) bool { return !pattern.MatchString(aws.ToString(u.Key)) })...)
	}
	return concurrently(ctx, len(uploads), func(ctx context.Context, i int) error {
		u := uploads[i]
		own, err := p.owns(ctx, u)
		if err == nil && own {
			_, err = p.client.AbortMultipartUpload(ctx, &s3.AbortMultipartUploadInput{Bucket: &p.target.bucket, Key: u.Key, UploadId: u.UploadId})
		}
		if isGone(err) {
			return nil
		}
		return err
	})
}

// owns reports whether an upload has the publication's mark, or no parts at all. A task may have been killed before it
// could mark its upload. If another run has only just started the upload, it has no receipt yet, and starts another.
func (p *publication) owns(ctx context.Context, u types.MultipartUpload) (bool, error) {
	mark, isEmpty := markOf(p.id), true
	for pages := s3.NewListPartsPaginator(p.client, &s3.ListPartsInput{Bucket: &p.target.bucket, Key: u.Key, UploadId: u.UploadId}); pages.HasMorePages(); {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return false, err
		}
		for _, part := range page.Parts {
			if (ownerMark{aws.ToInt32(part.PartNumber), aws.ToInt64(part.Size)}) == mark {
				return true, nil
			}
			isEmpty = false
		}
	}
	return isEmpty, nil
}
