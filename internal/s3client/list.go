package s3client

import (
	"context"
	"iter"
	"net/url"
	"path"
	"slices"
	"strings"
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
	if isDirectoryBucket(in.Bucket) {
		return objectsOfDirectoryBucket(ctx, c, *in)
	}
	return listedObjects(ctx, c, in)
}

func isDirectoryBucket(name *string) bool { return strings.HasSuffix(aws.ToString(name), "--x-s3") }

// objectsOfDirectoryBucket makes up for what such a bucket lacks: StartAfter, prefixes that end within a name, and an order.
func objectsOfDirectoryBucket(ctx context.Context, c *s3.Client, in s3.ListObjectsV2Input) iter.Seq2[Listed, error] {
	prefix, after := aws.ToString(in.Prefix), aws.ToString(in.StartAfter)
	dir, _ := path.Split(prefix)
	in.Prefix, in.StartAfter = &dir, nil
	return func(yield func(Listed, error) bool) {
		var objects []Listed
		for o, err := range listedObjects(ctx, c, &in) {
			if err != nil {
				yield(Listed{}, err)
				return
			}
			if strings.HasPrefix(o.Name, prefix) && o.Name > after {
				objects = append(objects, o)
			}
		}
		slices.SortFunc(objects, func(a, b Listed) int { return strings.Compare(a.Name, b.Name) })
		for _, o := range objects {
			if !yield(o, nil) {
				return
			}
		}
	}
}

func listedObjects(ctx context.Context, c *s3.Client, in *s3.ListObjectsV2Input) iter.Seq2[Listed, error] {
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
