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
