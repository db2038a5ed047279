// Package bucket reads and writes objects in the cluster's S3 store.
//
// A Bucket holds the credentials and signs requests. A signed Request is valid for one method on one object, for the
// 15 minutes that S3 allows, and can be sent with just a Client. A signed upload includes the SHA-256 of its
// content, so the store rejects any other content.
//
// The package links only the signer from the AWS SDK, because the SDK's client would add several megabytes to the
// node binary. It never retries a request; its callers do.
package bucket

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	signer "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/runink/runink/internal/errs"
)

// Bucket is a key prefix in an S3 bucket, together with its credentials. Object names are relative to the prefix.
type Bucket struct {
	Location
	Keys   Keys
	Client *Client
	// MaxPut is the size in bytes above which a multipart upload is used. It is optional and defaults to S3's limit
	// of 5 GiB.
	MaxPut int64
}

// Object describes the content of an upload.
type Object struct {
	Name   string
	Size   int64  // in bytes
	SHA256 string // in hex, or Unsigned
	Writer string // optional; Head returns it
}

// Unsigned replaces the hash of content that the store need not verify.
const Unsigned = "UNSIGNED-PAYLOAD"

const (
	hashHeader   = "X-Amz-Content-Sha256"
	writerHeader = "X-Amz-Meta-Writer"
	emptyHash    = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855" // the SHA-256 of empty content
)

// sign returns a signed request for a URL. header must contain the content hash, or be nil for a request without a
// body.
func (b *Bucket) sign(ctx context.Context, method, address string, size int64, header http.Header) (Request, error) {
	const op = "sign a request to the S3 store"
	req, err := http.NewRequestWithContext(ctx, method, address, nil)
	if err != nil {
		return Request{}, errs.E(errs.Invalid, op, "%w", err)
	}
	req.ContentLength, req.Header = size, header
	if header == nil {
		req.Header = http.Header{hashHeader: {emptyHash}}
	}
	keys := aws.Credentials{AccessKeyID: b.Keys.ID, SecretAccessKey: b.Keys.Secret}
	err = signer.NewSigner().SignHTTP(ctx, keys, req, req.Header.Get(hashHeader), "s3", b.Region, time.Now(),
		func(o *signer.SignerOptions) { o.DisableURIPathEscaping = true })
	if err != nil {
		return Request{}, errs.E(errs.Internal, op, "%w", err)
	}
	out := Request{URL: req.URL.String(), Headers: map[string]string{}, CA: b.CA}
	for name := range req.Header {
		out.Headers[name] = req.Header.Get(name)
	}
	return out, nil
}

// SignGet returns the request for Client.Get.
func (b *Bucket) SignGet(ctx context.Context, name string) (Request, error) {
	return b.sign(ctx, http.MethodGet, b.url(name), 0, nil)
}

// SignDelete returns the request for Client.Delete.
func (b *Bucket) SignDelete(ctx context.Context, name string) (Request, error) {
	return b.sign(ctx, http.MethodDelete, b.url(name), 0, nil)
}

// FitsSinglePut reports whether an object of the given size can be uploaded in a single request.
func (b *Bucket) FitsSinglePut(size int64) bool {
	if b.MaxPut > 0 {
		return size <= b.MaxPut
	}
	return size <= 5<<30
}

// checksumHeader repeats the signed hash, which Amazon does not count as the checksum that Object Lock requires.
const checksumHeader = "X-Amz-Checksum-Sha256"

// SignPut returns the request for Client.Put. The object's size must satisfy FitsSinglePut.
func (b *Bucket) SignPut(ctx context.Context, o Object) (Request, error) {
	header := http.Header{hashHeader: {o.SHA256}}
	if o.SHA256 != Unsigned {
		sum, err := hex.DecodeString(o.SHA256)
		if err != nil {
			return Request{}, errs.E(errs.Invalid, "sign an upload", "%q is not a SHA-256: %w", o.SHA256, err)
		}
		header.Set(checksumHeader, base64.StdEncoding.EncodeToString(sum))
	}
	if o.Writer != "" {
		header.Set(writerHeader, o.Writer)
	}
	return b.sign(ctx, http.MethodPut, b.url(o.Name), o.Size, header)
}

// Put uploads an object of any size. It stores nothing if content does not match the size and hash in o.
//
// Errors from content and Checked are returned unchanged. Other errors are as described for Client.
func (b *Bucket) Put(ctx context.Context, o Object, content io.Reader) error {
	checked := Check(content, o.Size, o.SHA256)
	err := b.put(ctx, o, checked)
	if readErr := checked.Err(); readErr != nil {
		return readErr
	}
	return err
}

func (b *Bucket) put(ctx context.Context, o Object, content io.Reader) error {
	if !b.FitsSinglePut(o.Size) {
		return b.putParts(ctx, o, content)
	}
	req, err := b.SignPut(ctx, o)
	if err != nil {
		return err
	}
	return b.Client.Put(ctx, req, content, o.Size)
}

// Get reads an object starting at offset, and also returns its total size.
func (b *Bucket) Get(ctx context.Context, name string, offset int64) (io.ReadCloser, int64, error) {
	req, err := b.SignGet(ctx, name)
	if err != nil {
		return nil, 0, err
	}
	r, size, err := b.Client.Get(ctx, req, offset)
	if errors.Is(err, errs.Invalid) { // S3 rejects an empty range.
		if o, herr := b.Head(ctx, name); herr != nil || o.Size == offset {
			return http.NoBody, o.Size, herr
		}
	}
	return r, size, err
}

// Head returns the size and the writer of an object.
func (b *Bucket) Head(ctx context.Context, name string) (Object, error) {
	resp, err := b.do(ctx, http.MethodHead, b.url(name))
	if err != nil {
		return Object{}, err
	}
	return Object{Name: name, Size: resp.ContentLength, Writer: resp.Header.Get(writerHeader)}, resp.Body.Close()
}

// Delete removes an object. It succeeds if the object does not exist.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	req, err := b.SignDelete(ctx, name)
	if err != nil {
		return err
	}
	return b.Client.Delete(ctx, req)
}

// List returns up to 1,000 object names that sort after startAfter, in order, and reports whether there are more.
func (b *Bucket) List(ctx context.Context, startAfter string) (names []string, more bool, err error) {
	query := url.Values{"list-type": {"2"}, "prefix": {b.Folder + "/"}, "max-keys": {"1000"}}
	if startAfter != "" {
		query.Set("start-after", b.Folder+"/"+startAfter)
	}
	resp, err := b.do(ctx, http.MethodGet, b.root()+"/?"+query.Encode())
	if err != nil {
		return nil, false, err
	}
	var page struct {
		IsTruncated bool
		Contents    []struct{ Key string }
	}
	if err := decode(resp, &page); err != nil {
		return nil, false, err
	}
	for _, c := range page.Contents {
		names = append(names, strings.TrimPrefix(c.Key, b.Folder+"/"))
	}
	return names, page.IsTruncated && len(names) > 0, nil
}

// do signs and sends a request without a body.
func (b *Bucket) do(ctx context.Context, method, address string) (*http.Response, error) {
	req, err := b.sign(ctx, method, address, 0, nil)
	if err != nil {
		return nil, err
	}
	return b.Client.do(ctx, method, req, nil, 0, 0)
}

// maxResponseBytes limits the size of an XML response.
const maxResponseBytes = 4 << 20

func decode(resp *http.Response, into any) error {
	defer resp.Body.Close()
	if err := xml.NewDecoder(io.LimitReader(resp.Body, maxResponseBytes)).Decode(into); err != nil {
		return errs.E(errs.Unavailable, opOf(resp.Request), "the response is not valid S3 XML: %w", err).WithHint(hintAddress)
	}
	return nil
}
