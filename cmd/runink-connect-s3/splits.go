package main

import (
	"cmp"
	"context"
	"iter"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/runink/runink/sdk/connector"
)

// maxObjects is how many objects a source may have: the list of them is in memory.
const maxObjects = 100_000

// Splits implements connector.Source: each object is a split.
func (s *store) Splits(ctx context.Context, e connector.Endpoint) ([]connector.Split, error) {
	c, p, err := s.open(ctx, e)
	if err != nil {
		return nil, err
	}
	if p.names().Folder() || p.names().Pattern() {
		return list(ctx, c, &p, e.URI, e.Follow)
	}
	one, err := c.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &p.bucket, Key: &p.key})
	if err != nil {
		return nil, explain(err, "look for %s", e.URI)
	}
	return []connector.Split{{Name: p.key, Size: aws.ToInt64(one.ContentLength), Version: aws.ToString(one.ETag)}}, nil
}

// Resume implements connector.Resumer: an object that was written again is read again.
func (s *store) Resume(ctx context.Context, e connector.Endpoint, position string) ([]connector.Split, string, error) {
	all, err := s.Splits(ctx, e)
	if err != nil {
		return nil, "", err
	}
	splits, next := connector.Unread(all, position)
	return splits, next, nil
}

// list returns the objects below a folder, or those that match a pattern. A source that is followed can wait for some.
func list(ctx context.Context, c *s3.Client, p *place, uri string, follow bool) ([]connector.Split, error) {
	names := p.names()
	prefix := names.Start()
	var out []connector.Split
	logs := map[string]bool{}
	for split, err := range objects(ctx, c, &s3.ListObjectsV2Input{Bucket: &p.bucket, Prefix: &prefix}) {
		switch {
		case err != nil:
			return nil, explain(err, "list %s", uri)
		case split.Name == p.key && !names.Folder(): // its own name has a star or a bracket
			return []connector.Split{split}, nil
		case connector.InTableLog(split.Name):
			logs[path.Dir(split.Name)] = true
		}
		if names.Has(split.Name) {
			out = append(out, split)
		}
		if len(out) > maxObjects {
			return nil, connector.Invalid("read a part of them at a time, or join small objects into larger ones", "more than %d objects are %s", maxObjects, uri)
		}
	}
	if len(out) == 0 && !follow {
		return nil, connector.Invalid("see whether the URI is right", "there is no object %s", uri)
	}
	slices.SortFunc(out, func(a, b connector.Split) int { return cmp.Compare(a.Name, b.Name) })
	if err := connector.RefuseTables(connector.NamesOf(out), func(folder string) (bool, error) {
		if strings.HasPrefix(folder+"/", prefix) { // the list had all of it
			return logs[folder], nil
		}
		return hasLog(ctx, c, p.bucket, folder)
	}); err != nil {
		return nil, explain(err, "list %s", uri)
	}
	return out, nil
}

// hasLog is that of connector.RefuseTables.
func hasLog(ctx context.Context, c *s3.Client, bucket, folder string) (bool, error) {
	for split, err := range objects(ctx, c, &s3.ListObjectsV2Input{Bucket: &bucket, Prefix: aws.String(folder + "/"), Delimiter: aws.String("/")}) {
		switch {
		case status(err) == http.StatusForbidden, status(err) == http.StatusBadRequest: // MinIO refuses a prefix with two slashes
			return false, nil
		case err != nil:
			return false, err
		case connector.InTableLog(split.Name):
			return true, nil
		}
	}
	return false, nil
}

// objects yields what a request lists, over all pages. An error is the last thing that it yields.
func objects(ctx context.Context, c *s3.Client, in *s3.ListObjectsV2Input) iter.Seq2[connector.Split, error] {
	in.EncodingType = types.EncodingTypeUrl // XML cannot hold control characters
	return func(yield func(connector.Split, error) bool) {
		for pages := s3.NewListObjectsV2Paginator(c, in); pages.HasMorePages(); {
			page, err := pages.NextPage(ctx)
			if err != nil {
				yield(connector.Split{}, err)
				return
			}
			for _, o := range page.Contents {
				split := connector.Split{Name: aws.ToString(o.Key), Size: aws.ToInt64(o.Size), Version: aws.ToString(o.ETag)}
				if page.EncodingType == types.EncodingTypeUrl { // not every server does as it was asked
					split.Name, err = url.QueryUnescape(split.Name)
				}
				if !yield(split, err) || err != nil {
					return
				}
			}
		}
	}
}
