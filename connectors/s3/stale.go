package s3

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/runink/runink/internal/filelist"
	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/sdk/connector"
)

// replacing calls write, which writes the objects at uris, and then deletes the owner's other objects.
func (p *publication) replacing(ctx context.Context, owner string, uris []string, write func() error) error {
	if owner == "" {
		return write()
	}
	prefix, _ := keysOf(p.target.key)
	dir := prefix[:strings.LastIndexByte(prefix, '/')+1]
	list := upload{client: p.client, target: p.target}
	// DuckDB's * matches hidden names, so the list is never at the depth of the data.
	list.target.key = dir + filelist.Prefix + owner
	if !strings.Contains(p.target.key[len(dir):], "/") {
		list.target.key = dir + ".runink/" + filelist.Prefix + owner
	}
	d := filelist.Directory{
		List: list.target.key, Concurrency: maxConcurrentUploads,
		ReadList: func() ([]byte, error) {
			text, err := list.readList(ctx)
			return text, explainList(err, "s3:GetObject and s3:PutObject", list.target.key)
		},
		WriteList: func(text []byte) error { return explainList(list.put(ctx, text), "s3:PutObject", list.target.key) },
		Version: func(name string) (string, error) {
			o, err := p.lookUp(ctx, dir+name)
			if err != nil && s3client.HTTPStatus(err) != http.StatusForbidden { // Without s3:ListBucket, a missing key is forbidden.
				return "", s3client.Explain(err, "inspect %s", dir+name)
			}
			if o == nil || o.publications == "" {
				return "", nil
			}
			return o.etag + o.publications, nil
		},
		Remove: func(name string) error { return explainList(p.remove(ctx, dir+name), "s3:DeleteObject", dir+name) },
	}
	var names []string
	for _, uri := range uris {
		names = append(names, strings.TrimPrefix(keyOf(uri), dir))
	}
	return d.Publish(ctx, p.id, names, write)
}

func explainList(err error, permission, key string) error {
	const op = "remove the files of the previous run: %s"
	if isDenied(err) {
		return connector.Invalid("grant "+permission+" for this key", op+": access denied", key)
	}
	return s3client.Explain(err, op, key)
}

func (u upload) put(ctx context.Context, text []byte) error {
	u.content = connector.File{Size: int64(len(text)), ReaderAt: bytes.NewReader(text)}
	return u.write(ctx)
}

// readList returns nil if the object does not exist. Without s3:ListBucket, only creating it tells that from a denial.
func (u upload) readList(ctx context.Context) ([]byte, error) {
	in := &s3.GetObjectInput{Bucket: &u.target.bucket, Key: &u.target.key}
	out, err := u.client.GetObject(ctx, in)
	if isDenied(err) {
		u.ifNoneMatch = aws.String("*")
		if err = u.put(ctx, []byte("{}")); err == nil || s3client.HTTPStatus(err) == http.StatusPreconditionFailed {
			out, err = u.client.GetObject(ctx, in)
		}
	}
	if isGone(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer out.Body.Close()
	return io.ReadAll(out.Body)
}
