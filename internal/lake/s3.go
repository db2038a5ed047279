package lake

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/sdk/connector"
)

// object is a key in S3.
type object struct {
	client      *s3.Client
	bucket, key string
}

func (o *object) uri() string { return "s3://" + o.bucket + "/" + o.key }

func (o *object) size(ctx context.Context) (int64, error) {
	head, err := o.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &o.bucket, Key: &o.key})
	switch {
	case s3client.HTTPStatus(err) == http.StatusNotFound:
		return 0, &fs.PathError{Op: "open", Path: o.uri(), Err: fs.ErrNotExist}
	case err != nil:
		return 0, s3client.Explain(err, "look up %s", o.uri())
	}
	return aws.ToInt64(head.ContentLength), nil
}

func (o *object) copyRange(ctx context.Context, size, offset, length int64, w io.Writer) error {
	err := s3client.CopyRange(ctx, o.client, o.bucket, connector.Split{Name: o.key, Size: size}, offset, length, w)
	if !errors.Is(err, s3client.ErrChanged) {
		return err
	}
	actual, err := o.size(ctx)
	if err != nil {
		return err
	}
	return errSize(o.uri(), actual, size)
}

func (o *object) list(ctx context.Context, prefix, after string) (entries []Entry, err error) {
	dir := strings.TrimPrefix(strings.TrimSuffix(o.key, "/")+"/", "/")
	in := &s3.ListObjectsV2Input{Bucket: &o.bucket, Prefix: aws.String(dir + prefix), Delimiter: aws.String("/")}
	if after != "" {
		in.StartAfter = aws.String(dir + after)
	}
	for listed, err := range s3client.Objects(ctx, o.client, in) {
		if err != nil {
			return nil, s3client.Explain(err, "list %s", o.uri())
		}
		if name := strings.TrimPrefix(listed.Name, dir); name > after {
			entries = append(entries, Entry{name, listed.Size, listed.Modified})
		}
	}
	slices.SortFunc(entries, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return entries, nil
}

func (o *object) write(ctx context.Context, content *io.SectionReader, exclusive bool) error {
	body, sum, err := s3client.Body(content, 0, content.Size())
	if err != nil {
		return err
	}
	in := &s3.PutObjectInput{Bucket: &o.bucket, Key: &o.key, Body: body, ContentMD5: sum}
	if exclusive {
		in.IfNoneMatch = aws.String("*")
	}
	_, err = o.client.PutObject(ctx, in)
	if status := s3client.HTTPStatus(err); exclusive && (status == http.StatusPreconditionFailed || status == http.StatusConflict) {
		return &fs.PathError{Op: "create", Path: o.uri(), Err: fs.ErrExist}
	}
	return s3client.Explain(err, "write %s", o.uri())
}

func (o *object) remove(ctx context.Context) error {
	_, err := o.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &o.bucket, Key: &o.key})
	if s3client.HTTPStatus(err) == http.StatusNotFound {
		return nil
	}
	return s3client.Explain(err, "delete %s", o.uri())
}
