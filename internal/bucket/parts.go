package bucket

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/runink/runink/internal/errs"
)

// S3's limits for multipart uploads.
const (
	maxParts = 10000
	minPart  = 5 << 20
)

type part struct {
	PartNumber int
	ETag       string
}

// putParts writes a large object as a multipart upload. The store cannot verify the overall hash of such an upload.
// If the content is wrong, the reader must therefore fail before its last byte, as Checked does, so that the upload
// is never completed.
func (b *Bucket) putParts(ctx context.Context, o Object, content io.Reader) (err error) {
	resp, err := b.do(ctx, http.MethodPost, b.url(o.Name)+"?uploads=")
	if err != nil {
		return err
	}
	var created struct {
		ID string `xml:"UploadId"`
	}
	if err := decode(resp, &created); err != nil {
		return err
	}
	upload := b.url(o.Name) + "?uploadId=" + url.QueryEscape(created.ID)
	defer func() {
		if err != nil {
			err = errors.Join(err, b.abort(ctx, upload))
		}
	}()
	var parts []part
	// A part is held in memory, because its checksum precedes it.
	buffer := make([]byte, max(minPart, (o.Size+maxParts-1)/maxParts, min(o.Size/2, 32<<20)))
	for remaining := o.Size; remaining > 0; remaining -= int64(len(buffer)) {
		n, data := len(parts)+1, buffer[:min(remaining, int64(len(buffer)))]
		if _, err := io.ReadFull(content, data); err != nil {
			return err
		}
		resp, err := b.send(ctx, http.MethodPut, upload+"&partNumber="+strconv.Itoa(n), data)
		if err != nil {
			return err
		}
		parts = append(parts, part{n, resp.Header.Get("ETag")})
		if err := resp.Body.Close(); err != nil {
			return unreachable(resp.Request, err)
		}
	}
	return b.complete(ctx, upload, parts)
}

func (b *Bucket) complete(ctx context.Context, upload string, parts []part) error {
	list, err := xml.Marshal(struct {
		XMLName xml.Name `xml:"CompleteMultipartUpload"`
		Part    []part
	}{Part: parts})
	if err != nil {
		return errs.E(errs.Internal, "list the parts of an object", "%w", err)
	}
	resp, err := b.send(ctx, http.MethodPost, upload, list)
	if err != nil {
		return err
	}
	var f errorBody // This response can be an error even with status 200.
	if err := decode(resp, &f); err != nil || f.Code == "" {
		return err
	}
	return f.toError(resp)
}

// abort frees the parts of an upload, even if ctx is done.
func (b *Bucket) abort(ctx context.Context, upload string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	resp, err := b.do(ctx, http.MethodDelete, upload)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// send includes a Content-MD5, without which Amazon rejects a part if Object Lock applies.
func (b *Bucket) send(ctx context.Context, method, address string, data []byte) (*http.Response, error) {
	size, sum := int64(len(data)), md5.Sum(data)
	header := http.Header{hashHeader: {hashOf(data)}, "Content-Md5": {base64.StdEncoding.EncodeToString(sum[:])}}
	req, err := b.sign(ctx, method, address, size, header)
	if err != nil {
		return nil, err
	}
	return b.Client.do(ctx, method, req, bytes.NewReader(data), size, 0)
}

func hashOf(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}
