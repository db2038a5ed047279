package s3

import (
	"context"
	"errors"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"

	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/sdk/connector"
)

// Check implements connector.Checker. It requests one byte of the target object instead of using HEAD, because only
// a response with a body distinguishes a missing bucket from a missing object.
func (s *store) Check(ctx context.Context, e connector.Endpoint) error {
	c, endpoint, err := s.open(ctx, e)
	if err != nil {
		return err
	}
	if endpoint.isNumbered() {
		if err := checkReplacing(ctx, c, endpoint); err != nil {
			return explainReplacing(err, "look for the older files of %s", e.URI)
		}
	}
	out, err := c.GetObject(ctx, &s3.GetObjectInput{Bucket: aws.String(endpoint.bucket), Key: aws.String(endpoint.key), Range: aws.String("bytes=0-0")})
	if err == nil {
		return out.Body.Close()
	}
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		switch api.ErrorCode() {
		case "NoSuchKey", "InvalidRange":
			return nil
		case "AccessDenied": // also returned for a missing object if the user cannot list the bucket
			return nil
		}
	}
	return s3client.Explain(err, "inspect %s", e.URI)
}

// checkReplacing makes the requests that only the commit of numbered files needs. A commit that is denied them has
// already published some files. Deleting cannot be tried, because it leaves a marker in a bucket with versions.
func checkReplacing(ctx context.Context, c *s3.Client, target parsedEndpoint) error {
	prefix, _ := keysOf(target.key)
	if _, err := c.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: &target.bucket, Prefix: &prefix, Delimiter: aws.String("/"), MaxKeys: aws.Int32(1)}); err != nil {
		return err
	}
	_, err := c.ListParts(ctx, &s3.ListPartsInput{Bucket: &target.bucket, Key: &target.key, UploadId: aws.String("none"), MaxParts: aws.Int32(1)})
	if isDenied(err) { // Servers have various errors for an unknown upload.
		return err
	}
	return nil
}

// explainReplacing is like s3client.Explain, for the requests that replace older numbered files.
func explainReplacing(err error, format, uri string) error {
	if isDenied(err) {
		return connector.Invalid("a sink with "+connector.FileNumber+" needs s3:ListBucket, s3:ListMultipartUploadParts and s3:DeleteObject", format+": access denied", uri)
	}
	return s3client.Explain(err, format, uri)
}

func isDenied(err error) bool {
	api, ok := errors.AsType[smithy.APIError](err)
	return ok && api.ErrorCode() == "AccessDenied"
}
