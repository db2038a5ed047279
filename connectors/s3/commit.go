package s3

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/sdk/connector"
)

var (
	errUploadGone = errors.New("its upload has been aborted")
	errSuperseded = errors.New("another client has written or deleted the object during the run, and the server has kept that version")
	errMixed      = errors.New("another client has changed them at the same time")
)

const (
	lifecycleHint = "run the pipeline again; a lifecycle rule that aborts incomplete uploads must allow more time than a run takes"
	overlapHint   = "run the pipeline again, while nothing else writes or deletes its files"
	readBackHint  = "grant s3:GetObject; if that is granted, another client has deleted the object during the run, so run the pipeline again"
)

// stagedFile is an upload that has all its parts.
type stagedFile struct {
	uri, key, upload    string
	parts               []types.CompletedPart
	startedAt, stagedAt int64 // the first and the last stagedPart.At

	isClosed bool    // the upload had been completed or aborted before this commit
	current  *object // what the key holds; nil if nothing, or if that is unknown
}

type object struct {
	etag     string
	modified int64 // in Unix seconds
	isOwn    bool  // the current publication has written it

	publications string // see publishedKey
}

func (f *stagedFile) isPublished() bool { return f.current != nil && f.current.isOwn }

// filesOf combines receipts, and returns the files in the order of their keys.
func filesOf(receipts []connector.Receipt) (files []*stagedFile, _ error) {
	slices.SortFunc(receipts, func(a, b connector.Receipt) int { return cmp.Or(cmp.Compare(a.URI, b.URI), a.Number-b.Number) })
	for _, r := range receipts {
		if len(files) == 0 || files[len(files)-1].uri != r.URI {
			files = append(files, &stagedFile{uri: r.URI, key: keyOf(r.URI), upload: r.Upload, startedAt: math.MaxInt64})
		}
		f := files[len(files)-1]
		var part stagedPart
		if err := json.Unmarshal([]byte(r.Detail), &part); err != nil || r.Upload != f.upload || r.Number != len(f.parts)+1 {
			return nil, connector.Invalid("run the pipeline again", "the manifest has an invalid receipt for part %d of %s", r.Number, r.URI)
		}
		f.parts = append(f.parts, part.completed(r.Number))
		f.startedAt, f.stagedAt = min(f.startedAt, part.At), max(f.stagedAt, part.At)
	}
	return files, nil
}

// A staged upload stays open for as long as its run takes, and Amazon orders the writes of a key by their start. If
// another client writes or deletes the key meanwhile, the completion can succeed without making the object current. A
// commit therefore reads each object back, and deletes older files only after that.

// Commit implements connector.Stager. Each object appears atomically, but not all at the same time.
func (s *store) Commit(ctx context.Context, e connector.Endpoint, id string, receipts []connector.Receipt) error {
	p, err := s.publication(ctx, e, id)
	if err != nil {
		return err
	}
	files, err := filesOf(receipts)
	if err != nil {
		return err
	}
	uris := slicesx.Map(files, func(f *stagedFile) string { return f.uri })
	failure := p.replacing(ctx, e.FileOwner, uris, func() error { return p.publishAll(ctx, files) })
	if failure != nil && !connector.IsLost(failure) {
		return failure
	}
	err = p.abortUploads(ctx)
	// After a success the rows are published, and after a loss they never will be, so no retry would help.
	if err != nil && (failure != nil || s3client.HTTPStatus(err) == http.StatusForbidden) {
		slog.Warn("cannot look for the uploads of failed attempts", "sink", e.Block, "error", err, "hint", sweepHint)
		return failure
	}
	return cmp.Or(failure, s3client.Explain(err, "abort the unused uploads of %s", e.URI))
}

func errLost(cause error, hint string) error {
	return &connector.Error{Err: cause, Hint: hint, Permanent: true, Lost: true}
}

func (p *publication) publishAll(ctx context.Context, files []*stagedFile) error {
	err := concurrently(ctx, len(files), func(ctx context.Context, i int) error {
		return s3client.Explain(p.inspect(ctx, files[i]), "publish %s", files[i].uri)
	})
	if err != nil {
		return err
	}
	sets := slices.DeleteFunc(p.setsOf(files), (*fileSet).isReplaced)
	if !p.target.isNumbered() {
		return p.completeAll(ctx, sets)
	}
	// Files that appear after this listing are not deleted, so two simultaneous commits cannot delete each other's.
	if err := p.forEachSet(ctx, sets, p.findOlder); err != nil {
		return err
	}
	if err := p.completeAll(ctx, sets); err != nil {
		return err
	}
	if err := p.deleteOlder(ctx, sets); err != nil {
		return err
	}
	return p.forEachSet(ctx, sets, p.checkUnmixed)
}

// inspect looks for the upload, because versitygw reports success for a missing one if its key has any object.
func (p *publication) inspect(ctx context.Context, f *stagedFile) error {
	_, err := p.client.ListParts(ctx, &s3.ListPartsInput{Bucket: &p.target.bucket, Key: &f.key, UploadId: &f.upload, MaxParts: aws.Int32(1)})
	f.isClosed = isGone(err)
	if err != nil && !f.isClosed && s3client.HTTPStatus(err) != http.StatusForbidden { // Commit works without permission to list parts.
		return err
	}
	if f.current, err = p.lookUp(ctx, f.key); !f.isClosed && s3client.HTTPStatus(err) == http.StatusForbidden {
		return nil
	}
	return err
}

// lookUp returns the current object of a key, or nil.
func (p *publication) lookUp(ctx context.Context, key string) (*object, error) {
	head, err := p.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &p.target.bucket, Key: &key})
	if s3client.HTTPStatus(err) == http.StatusNotFound {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return &object{
		etag: aws.ToString(head.ETag), modified: aws.ToTime(head.LastModified).Unix(), publications: head.Metadata[publishedKey],
		isOwn: slices.Contains(strings.Fields(head.Metadata[publishedKey]), p.id),
	}, nil
}

// completeAll starts with the file that is most likely to fail, so that a failure usually changes nothing.
func (p *publication) completeAll(ctx context.Context, sets []*fileSet) error {
	var files []*stagedFile
	for _, set := range sets {
		files = append(files, set.files...)
	}
	files = slices.DeleteFunc(files, func(f *stagedFile) bool { return f.isClosed && f.isPublished() })
	slices.SortStableFunc(files, func(a, b *stagedFile) int { return cmp.Compare(b.risk(), a.risk()) })
	first := min(1, len(files))
	for _, group := range [][]*stagedFile{files[:first], files[first:]} {
		err := concurrently(ctx, len(group), func(ctx context.Context, i int) error {
			return s3client.Explain(p.complete(ctx, group[i]), "publish %s", group[i].uri)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// risk orders files by how likely it is that they cannot be published.
func (f *stagedFile) risk() int64 {
	switch {
	case f.isClosed:
		return math.MaxInt64
	case f.current == nil || f.current.isOwn:
		return math.MinInt64
	}
	return f.current.modified - f.startedAt
}

// complete completes an upload, and checks that its object is current.
func (p *publication) complete(ctx context.Context, f *stagedFile) error {
	_, err := p.client.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{
		Bucket: &p.target.bucket, Key: &f.key, UploadId: &f.upload, MultipartUpload: &types.CompletedMultipartUpload{Parts: f.parts},
	})
	isRefused := isGone(err)
	if err != nil && !isRefused {
		return err
	}
	f.current, err = p.lookUp(ctx, f.key)
	switch {
	case s3client.HTTPStatus(err) == http.StatusForbidden:
		return connector.Invalid(readBackHint, "cannot confirm that the object is there: access denied")
	case err != nil || f.isPublished():
		return err
	case isRefused:
		return errLost(errUploadGone, lifecycleHint)
	case f.isClosed: // versitygw may still be assembling the object for an earlier call.
		return &connector.Error{Err: errUploadGone, Hint: "stop the run and " + lifecycleHint}
	}
	return errLost(errSuperseded, overlapHint)
}
