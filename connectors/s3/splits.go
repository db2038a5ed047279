package s3

import (
	"cmp"
	"context"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// Splits implements connector.Source. Each object is a split.
func (s *store) Splits(ctx context.Context, e connector.Endpoint) ([]connector.Split, error) {
	c, p, err := s.open(ctx, e)
	if err != nil {
		return nil, err
	}
	if p.names().Folder() || p.names().Pattern() {
		return list(ctx, c, &p, e.URI, e.Follow)
	}
	head, err := c.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &p.bucket, Key: &p.key})
	if err != nil {
		return nil, s3client.Explain(err, "look up %s", e.URI)
	}
	return []connector.Split{{Name: p.key, Size: aws.ToInt64(head.ContentLength), Version: aws.ToString(head.ETag)}}, nil
}

// Resume implements connector.Resumer. An object that was overwritten is read again.
func (s *store) Resume(ctx context.Context, e connector.Endpoint, position string) ([]connector.Split, string, error) {
	all, err := s.Splits(ctx, e)
	if err != nil {
		return nil, "", err
	}
	splits, next := connector.Unread(all, position)
	return splits, next, nil
}

// list returns the objects that are under a directory or that match a pattern. The result may be empty only for a
// followed source, which waits for objects to appear.
func list(ctx context.Context, c *s3.Client, p *parsedEndpoint, uri string, follow bool) ([]connector.Split, error) {
	names := p.names()
	prefix := names.Start()
	var out []connector.Split
	listingBytes := 0
	logDirs := map[string]bool{}
	for split, err := range s3client.Objects(ctx, c, &s3.ListObjectsV2Input{Bucket: &p.bucket, Prefix: &prefix}) {
		switch {
		case err != nil:
			return nil, s3client.Explain(err, "list %s", uri)
		case split.Name == p.key && !names.Folder(): // the object's literal name contains an asterisk or a bracket
			return []connector.Split{split.Split}, nil
		case connector.InTableLog(split.Name):
			logDirs[path.Dir(split.Name)] = true
		}
		if names.Has(split.Name) {
			out, listingBytes = append(out, split.Split), listingBytes+wire.ListedSize(split.Name, split.Version)
		}
		if listingBytes > wire.MaxListing {
			return nil, connector.Invalid("read a subset of the objects at a time, or merge small objects into larger ones",
				"too many objects match %s: the listing of the first %d exceeds %d MiB", uri, len(out), wire.MaxListing>>20)
		}
	}
	if len(out) == 0 && !follow {
		return nil, connector.Invalid("check the URI", "no object matches %s", uri)
	}
	slices.SortFunc(out, func(a, b connector.Split) int { return cmp.Compare(a.Name, b.Name) })
	if err := connector.RefuseTables(connector.NamesOf(out), func(dir string) (bool, error) {
		if strings.HasPrefix(dir+"/", prefix) { // the listing already covered the whole directory
			return logDirs[dir], nil
		}
		return hasLog(ctx, c, p.bucket, dir)
	}); err != nil {
		return nil, s3client.Explain(err, "list %s", uri)
	}
	return out, nil
}

// hasLog reports whether dir holds the log of a Delta Lake, Hudi or Iceberg table. connector.RefuseTables calls it
// to reject sources that would read such a table as plain files.
func hasLog(ctx context.Context, c *s3.Client, bucket, dir string) (bool, error) {
	for split, err := range s3client.Objects(ctx, c, &s3.ListObjectsV2Input{Bucket: &bucket, Prefix: aws.String(dir + "/"), Delimiter: aws.String("/")}) {
		switch {
		case s3client.HTTPStatus(err) == http.StatusForbidden, s3client.HTTPStatus(err) == http.StatusBadRequest: // MinIO rejects a prefix with two consecutive slashes
			return false, nil
		case err != nil:
			return false, err
		case connector.InTableLog(split.Name):
			return true, nil
		}
	}
	return false, nil
}
