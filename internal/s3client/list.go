package s3client

import (
	"context"
	"iter"
	"net/url"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/runink/runink/sdk/connector"
)

// Listed is an object in a listing. Name is its key, and Version is its ETag.
type Listed struct {
	connector.Split
	Modified time.Time
}

// Objects yields the listed objects from all pages. It stops after yielding an error.
func Objects(ctx context.Context, c *s3.Client, in *s3.ListObjectsV2Input) iter.Seq2[Listed, error] {
	in.EncodingType = types.EncodingTypeUrl // XML cannot contain control characters
	return func(yield func(Listed, error) bool) {
		for pages := s3.NewListObjectsV2Paginator(c, in); pages.HasMorePages(); {
			page, err := pages.NextPage(ctx)
			if err != nil {
				yield(Listed{}, err)
				return
			}
			for _, o := range page.Contents {
				split := Listed{connector.Split{Name: aws.ToString(o.Key), Size: aws.ToInt64(o.Size), Version: aws.ToString(o.ETag)}, aws.ToTime(o.LastModified)}
				if page.EncodingType == types.EncodingTypeUrl { // some servers ignore the requested encoding
					split.Name, err = url.QueryUnescape(split.Name)
				}
				if !yield(split, err) || err != nil {
					return
				}
			}
		}
	}
}
