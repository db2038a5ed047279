package s3client

import (
	"context"
	"errors"
	"path"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// applyOptions adds the steps that apply kms_key= and requester_pays= to every request, so that no caller can omit them.
func (p *Server) applyOptions(stack *middleware.Stack) error {
	uploads := func(ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler) (middleware.InitializeOutput, middleware.Metadata, error) {
		p.adaptUpload(in.Parameters)
		return next.HandleInitialize(ctx, in)
	}
	payer := func(ctx context.Context, in middleware.BuildInput, next middleware.BuildHandler) (middleware.BuildOutput, middleware.Metadata, error) {
		if p.requesterPays {
			in.Request.(*smithyhttp.Request).Header.Set("X-Amz-Request-Payer", string(types.RequestPayerRequester))
		}
		return next.HandleBuild(ctx, in)
	}
	return errors.Join(
		stack.Initialize.Add(middleware.InitializeMiddlewareFunc("AdaptUpload", uploads), middleware.Before),
		stack.Build.Add(middleware.BuildMiddlewareFunc("RequesterPays", payer), middleware.After),
	)
}

// adaptUpload sets the encryption of a new object. A directory bucket supports neither Content-MD5 nor a prefix that
// ends within a name, so its listing of uploads can have more keys than the caller asks for.
func (p *Server) adaptUpload(input any) {
	encryption := types.ServerSideEncryption(p.encryption)
	var key *string
	if p.kmsKey != "" {
		key = &p.kmsKey
	}
	switch in := input.(type) {
	case *s3.PutObjectInput:
		in.ServerSideEncryption, in.SSEKMSKeyId = encryption, key
		if isDirectoryBucket(in.Bucket) {
			in.ContentMD5 = nil
		}
	case *s3.UploadPartInput:
		if isDirectoryBucket(in.Bucket) {
			in.ContentMD5 = nil
		}
	case *s3.CreateMultipartUploadInput:
		in.ServerSideEncryption, in.SSEKMSKeyId = encryption, key
	case *s3.ListMultipartUploadsInput:
		if isDirectoryBucket(in.Bucket) {
			dir, _ := path.Split(aws.ToString(in.Prefix))
			in.Prefix = &dir
		}
	case *s3.CopyObjectInput:
		in.ServerSideEncryption, in.SSEKMSKeyId = encryption, key
	}
}
