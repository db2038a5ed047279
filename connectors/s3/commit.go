package s3

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/sdk/connector"
)

var errUploadGone = errors.New("its upload has been aborted")

const lifecycleHint = "run the pipeline again; a lifecycle rule that aborts incomplete uploads must allow more time than a run takes"

// stagedFile is an upload that has all its parts.
type stagedFile struct {
	uri, key, upload string
	parts            []types.CompletedPart
	stagedAt         int64 // see stagedPart.At
}

// filesOf combines receipts, and returns the files in the order of their keys.
func filesOf(receipts []connector.Receipt) (files []*stagedFile, _ error) {
	slices.SortFunc(receipts, func(a, b connector.Receipt) int { return cmp.Or(cmp.Compare(a.URI, b.URI), a.Number-b.Number) })
	for _, r := range receipts {
		if len(files) == 0 || files[len(files)-1].uri != r.URI {
			files = append(files, &stagedFile{uri: r.URI, key: keyOf(r.URI), upload: r.Upload})
		}
		f := files[len(files)-1]
		var part stagedPart
		if err := json.Unmarshal([]byte(r.Detail), &part); err != nil || r.Upload != f.upload || r.Number != len(f.parts)+1 {
			return nil, connector.Invalid("run the pipeline again", "the manifest has an invalid receipt for part %d of %s", r.Number, r.URI)
		}
		f.parts, f.stagedAt = append(f.parts, part.completed(r.Number)), max(f.stagedAt, part.At)
	}
	return files, nil
}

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
	if len(files) > 0 {
		if err := p.completeAll(ctx, files); err != nil {
			return err
		}
	}
	err = p.abortUploads(ctx)
	if s3client.HTTPStatus(err) == http.StatusForbidden { // The rows are published, and no retry would help.
		slog.Warn("cannot look for the uploads of failed attempts", "sink", e.Block, "error", err, "hint", sweepHint)
		return nil
	}
	return s3client.Explain(err, "abort the unused uploads of %s", e.URI)
}

// completeAll completes the last file last. As long as its upload exists, the commit is unfinished, and may delete
// older files. A repeat of a finished commit might delete those of a later run instead.
func (p *publication) completeAll(ctx context.Context, files []*stagedFile) error {
	last := files[len(files)-1]
	if err := concurrently(ctx, len(files)-1, func(ctx context.Context, i int) error { return p.complete(ctx, files[i]) }); err != nil {
		return err
	}
	if p.target.isNumbered() {
		err := p.findUpload(ctx, last)
		if err == nil {
			err = p.deleteReplaced(ctx, files)
		}
		if err != nil && !isGone(err) {
			return explainReplacing(err, "delete the older files next to %s", last.uri)
		}
	}
	return p.complete(ctx, last)
}

func (p *publication) findUpload(ctx context.Context, f *stagedFile) error {
	_, err := p.client.ListParts(ctx, &s3.ListPartsInput{Bucket: &p.target.bucket, Key: &f.key, UploadId: &f.upload, MaxParts: aws.Int32(1)})
	return err
}

// complete first looks for the upload, because versitygw reports success for a missing one if its key has any object.
// It does the same while an earlier call is still assembling the object, so that error is not permanent.
func (p *publication) complete(ctx context.Context, f *stagedFile) error {
	err := p.findUpload(ctx, f)
	wasGone := isGone(err)
	if err != nil && !wasGone && s3client.HTTPStatus(err) != http.StatusForbidden { // Commit works without permission to list parts.
		return s3client.Explain(err, "publish %s", f.uri)
	}
	_, err = p.client.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{
		Bucket: &p.target.bucket, Key: &f.key, UploadId: &f.upload, MultipartUpload: &types.CompletedMultipartUpload{Parts: f.parts},
	})
	if isRefused := isGone(err); isRefused || err == nil && wasGone {
		err = p.checkCompleted(ctx, f, isRefused)
	}
	return s3client.Explain(err, "publish %s", f.uri)
}

// checkCompleted is called for an upload that no longer exists. Either an earlier call has completed it, or somebody
// has aborted it. That makes no difference if another writer has replaced the object since.
func (p *publication) checkCompleted(ctx context.Context, f *stagedFile, isPermanent bool) error {
	object, err := p.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &p.target.bucket, Key: &f.key})
	if err != nil && s3client.HTTPStatus(err) != http.StatusNotFound {
		return err
	}
	if err == nil && (slices.Contains(strings.Fields(object.Metadata[publishedKey]), p.id) || aws.ToTime(object.LastModified).Unix() >= f.stagedAt) {
		return nil
	}
	return &connector.Error{Err: errUploadGone, Hint: "stop the run and " + lifecycleHint, Permanent: isPermanent}
}

// deleteReplaced deletes the objects whose keys differ from that of a file only in their number.
func (p *publication) deleteReplaced(ctx context.Context, files []*stagedFile) error {
	_, suffix, _ := strings.CutLast(p.target.key, connector.FileNumber)
	var prefixes []string
	current, seen := map[string]bool{}, map[string]bool{}
	for _, f := range files {
		current[f.key] = true
		if prefix, ok := cutNumber(f.key, suffix); ok && !seen[prefix] {
			prefixes, seen[prefix] = append(prefixes, prefix), true
		}
	}
	replaced := make([][]string, len(prefixes))
	err := concurrently(ctx, len(prefixes), func(ctx context.Context, i int) error {
		for o, err := range s3client.Objects(ctx, p.client, &s3.ListObjectsV2Input{Bucket: &p.target.bucket, Prefix: &prefixes[i], Delimiter: aws.String("/")}) {
			if err != nil {
				return err
			}
			if prefix, ok := cutNumber(o.Name, suffix); ok && prefix == prefixes[i] && !current[o.Name] {
				replaced[i] = append(replaced[i], o.Name)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	keys := slices.Concat(replaced...)
	return concurrently(ctx, len(keys), func(ctx context.Context, i int) error {
		if _, err := p.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &p.target.bucket, Key: &keys[i]}); err != nil && !isGone(err) {
			return fmt.Errorf("delete %s: %w", keys[i], err)
		}
		return nil
	})
}

// cutNumber returns the part of a key before its file number, which suffix follows.
func cutNumber(key, suffix string) (prefix string, ok bool) {
	numbered, ok := strings.CutSuffix(key, suffix)
	at := len(numbered) - connector.FileNumberDigits
	if !ok || at < 0 || strings.Trim(numbered[at:], "0123456789") != "" {
		return "", false
	}
	return numbered[:at], true
}
