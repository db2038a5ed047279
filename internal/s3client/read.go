package s3client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/sdk/connector"
)

// If a single connection is too slow, a large object is read in several concurrent chunks, all of which are held in
// memory.
const (
	ChunkSize   = 4 << 20
	parallelism = 4
)

// CopyRange writes length bytes of an object to w, starting at offset. A negative length reads to the end. split holds
// the object's key, its size and optionally its ETag. The error is ErrChanged if the object no longer matches them.
func CopyRange(ctx context.Context, c *s3.Client, bucket string, split connector.Split, offset, length int64, w io.Writer) error {
	if length < 0 {
		length = split.Size - offset
	}
	if offset < 0 || length < 0 || offset+length > split.Size {
		return fmt.Errorf("cannot read %d bytes of s3://%s/%s at offset %d: its size is %d", length, bucket, split.Name, offset, split.Size)
	}
	o := object{client: c, bucket: bucket, Split: split}
	if length <= ChunkSize {
		return o.copy(ctx, w, offset, length)
	}
	// Try a single request first, and switch to parallel requests only if it is slow or ends early. A single request
	// is cheapest for both sides: the server can send the file directly, and nothing is buffered here.
	n, err := o.request(ctx, w, offset, length, true)
	if _, truncated := errors.AsType[truncatedError](err); !truncated {
		return err
	}
	return o.copyParallel(ctx, w, offset+n, offset+length)
}

// object is an S3 object that is being read.
type object struct {
	connector.Split
	client *s3.Client
	bucket string
}

// idleChunks saves the page faults of new buffers, because a columnar file is read in many ranges.
var idleChunks = sync.Pool{New: func() any { return new([ChunkSize]byte) }}

// copyParallel writes the bytes from offset to end to w, while prefetching the following chunks.
func (o *object) copyParallel(ctx context.Context, w io.Writer, offset, end int64) error {
	g, ctx := errgroup.WithContext(ctx)
	var fetched [parallelism]chan []byte
	var written [parallelism]chan struct{}
	for i := range parallelism {
		fetched[i], written[i] = make(chan []byte), make(chan struct{}, 1)
		g.Go(func() error {
			buf := idleChunks.Get().(*[ChunkSize]byte)
			for pos := offset + int64(i)*ChunkSize; pos < end; pos += parallelism * ChunkSize {
				b := buf[:min(ChunkSize, end-pos)]
				if err := o.copy(ctx, &sliceWriter{b}, pos, int64(len(b))); err != nil {
					return err
				}
				select {
				case fetched[i] <- b:
				case <-ctx.Done():
					return ctx.Err()
				}
				select {
				case <-written[i]:
				case <-ctx.Done():
					return ctx.Err()
				}
			}
			idleChunks.Put(buf) // After an error, the writer may still use it.
			return nil
		})
	}
	g.Go(func() error {
		i := 0
		for pos := offset; pos < end; i = (i + 1) % parallelism {
			select {
			case b := <-fetched[i]:
				if _, err := w.Write(b); err != nil {
					return err
				}
				pos += int64(len(b))
				written[i] <- struct{}{}
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	})
	return g.Wait()
}

// sliceWriter writes into a buffer that has exactly the size of the expected data.
type sliceWriter struct{ remaining []byte }

// Write implements io.Writer.
func (f *sliceWriter) Write(p []byte) (int, error) {
	n := copy(f.remaining, p)
	f.remaining = f.remaining[n:]
	if n < len(p) {
		return n, io.ErrShortWrite
	}
	return n, nil
}

// ReadFrom implements io.ReaderFrom, so that io.Copy does not need an intermediate buffer.
func (f *sliceWriter) ReadFrom(r io.Reader) (int64, error) {
	n, err := io.ReadFull(r, f.remaining)
	f.remaining = f.remaining[n:]
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = nil
	}
	return int64(n), err
}

// copy writes length bytes starting at offset to w. If a connection breaks or a response ends early, it resumes with
// a new request.
func (o *object) copy(ctx context.Context, w io.Writer, offset, length int64) error {
	for retries := 0; length > 0; retries++ {
		n, err := o.request(ctx, w, offset, length, false)
		offset, length = offset+n, length-n
		if n > 0 {
			retries = 0
		}
		truncated, ok := errors.AsType[truncatedError](err)
		if err != nil && !ok {
			return err
		}
		if length > 0 && retries == MaxAttempts {
			return fmt.Errorf("read s3://%s/%s: the server's responses keep ending at byte %d of %d: %w", o.bucket, o.Name, offset, o.Size, truncated)
		}
		if length > 0 && retries > 0 {
			if err := retry.Sleep(ctx, time.Duration(retries)*100*time.Millisecond); err != nil {
				return err
			}
		}
	}
	return nil
}

// truncatedError means that a response ended before all of its data arrived.
type truncatedError struct{ error }

// Unwrap returns the cause.
func (e truncatedError) Unwrap() error { return e.error }

// request sends one request and writes its response to w. It returns a truncatedError if another request may fetch
// the rest. If abortIfSlow is true, it also abandons a slow response and returns a truncatedError.
func (o *object) request(ctx context.Context, w io.Writer, offset, length int64, abortIfSlow bool) (int64, error) {
	in := &s3.GetObjectInput{Bucket: &o.bucket, Key: &o.Name, Range: aws.String(fmt.Sprintf("bytes=%d-%d", offset, offset+length-1))}
	if o.Version != "" {
		in.IfMatch = &o.Version
	}
	out, err := o.client.GetObject(ctx, in)
	if err != nil {
		if s := HTTPStatus(err); s == http.StatusPreconditionFailed || s == http.StatusNotFound || s == http.StatusRequestedRangeNotSatisfiable {
			return 0, o.errChanged()
		}
		return 0, Explain(err, "read s3://%s/%s", o.bucket, o.Name)
	}
	defer out.Body.Close()
	first, last, size := int64(0), int64(0), o.Size // defaults for a server that sends the whole object
	if out.ContentRange != nil {
		if _, err := fmt.Sscanf(*out.ContentRange, "bytes %d-%d/%d", &first, &last, &size); err != nil {
			return 0, fmt.Errorf("read s3://%s/%s: the server sent an invalid Content-Range %q", o.bucket, o.Name, *out.ContentRange)
		}
	}
	if size != o.Size {
		return 0, o.errChanged()
	}
	if first != offset {
		return 0, connector.Invalid("use a server that supports range requests", "read s3://%s/%s: the server sent a range starting at byte %d instead of %d", o.bucket, o.Name, first, offset)
	}
	body := &responseReader{Reader: io.LimitReader(out.Body, length)}
	if abortIfSlow {
		body.Reader = &speedMonitor{Reader: body.Reader}
	}
	n, err := io.Copy(w, body)
	if body.err == nil && err != nil {
		return n, err // from w
	}
	if n < length {
		return n, truncatedError{orEOF(body.err)}
	}
	return n, nil
}

func orEOF(err error) error {
	if err == nil {
		return io.ErrUnexpectedEOF
	}
	return err
}

// ErrChanged means that an object is not as it was listed.
var ErrChanged = errors.New("changed or deleted after the run started")

// errChanged returns the error for an object that changed during the run. Continuing would mix two versions.
func (o *object) errChanged() error {
	return connector.Invalid("run the pipeline again when the object is not being modified", "s3://%s/%s was %w", o.bucket, o.Name, ErrChanged)
}

// responseReader records read errors, so that io.Copy's caller can distinguish them from write errors.
type responseReader struct {
	io.Reader
	err error
}

// Read implements io.Reader.
func (a *responseReader) Read(p []byte) (int, error) {
	n, err := a.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		a.err = err
	}
	return n, err
}
