package artifacts

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"hash/crc32"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/runink/runink/internal/errs"
)

// A digest can be checked only after the last byte, which is too late for a reader that wants a part of a blob. So
// whenever a node has verified a whole blob, it remembers a checksum of each chunk, and later reads check each chunk
// before they return any of it. The checksums take 8 MiB of memory for each TiB of blobs.

// chunkSums holds the CRC-32 of each ChunkSize bytes that were written to it.
type chunkSums struct {
	size     int64
	crcs     []uint32
	verified time.Time // when a stored copy was last read in full; zero after an upload
}

func (c *chunkSums) add(p []byte) {
	for len(p) > 0 {
		used := int(c.size % ChunkSize)
		if used == 0 {
			c.crcs = append(c.crcs, 0)
		}
		n := min(len(p), ChunkSize-used)
		last := &c.crcs[len(c.crcs)-1]
		*last = crc32.Update(*last, crc32.IEEETable, p[:n])
		c.size += int64(n)
		p = p[n:]
	}
}

func (c *chunkSums) Write(p []byte) (int, error) {
	c.add(p)
	return len(p), nil
}

// sumCache holds the checksums of verified blobs. The zero value is ready to use. It is safe for concurrent use.
type sumCache struct {
	byDigest sync.Map
	running  singleflight.Group // by the path or URI of the copy
}

// share makes concurrent readers of a copy wait for a single call of verify. That call continues when ctx ends, so
// that a reader whose timeout is too short for a large blob succeeds on a later attempt.
func (c *sumCache) share(ctx context.Context, location string, verify func() (*chunkSums, error)) (*chunkSums, error) {
	select {
	case result := <-c.running.DoChan(location, func() (any, error) { return verify() }):
		sums, _ := result.Val.(*chunkSums)
		return sums, result.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// get returns nil if the blob has to be verified first.
func (c *sumCache) get(digest string) *chunkSums {
	stored, _ := c.byDigest.Load(digest)
	sums, _ := stored.(*chunkSums)
	return sums
}

func (c *sumCache) put(digest string, sums *chunkSums) {
	if len(sums.crcs) > 1 { // Smaller blobs are numerous, and cheap to verify on each read.
		c.byDigest.Store(digest, sums)
	}
}

func (c *sumCache) forget(digest string) { c.byDigest.Delete(digest) }

// verify reads a whole blob, and returns its checksums.
//
// Errors: Corrupt; those of r.
func (c *sumCache) verify(digest string, r io.Reader) (*chunkSums, error) {
	sums := &chunkSums{}
	hash := sha256.New()
	both := io.MultiWriter(hash, sums)
	_, err := io.CopyN(both, r, 4<<10) // A query reads thousands of tiny blobs, which need no large buffer.
	if err == nil {
		_, err = io.Copy(both, r)
	}
	if err != nil && err != io.EOF {
		return nil, err
	}
	if hex.EncodeToString(hash.Sum(nil)) != hexOf(digest) {
		return nil, mismatchError(digest)
	}
	sums.verified = time.Now()
	c.put(digest, sums)
	return sums, nil
}

func mismatchError(digest string) error {
	return errs.E(errs.Corrupt, "read blob", "the stored content of %s does not match its digest", digest).WithHint("run `runink doctor`")
}

func chunkStart(offset int64) int64 { return offset - offset%ChunkSize }

// chunkReader returns only bytes of chunks that match their checksums, and otherwise fails with errs.Corrupt.
type chunkReader struct {
	source io.ReadCloser // initially positioned at chunkStart(offset)
	digest string
	sums   *chunkSums
	offset int64 // of the next byte to return

	buffer, unread []byte
}

func (r *chunkReader) Close() error { return r.source.Close() }

func (r *chunkReader) Read(p []byte) (int, error) {
	if len(r.unread) == 0 {
		if err := r.nextChunk(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	r.offset += int64(n)
	return n, nil
}

func (r *chunkReader) nextChunk() error {
	if r.offset >= r.sums.size {
		return io.EOF
	}
	start := chunkStart(r.offset)
	length := min(ChunkSize, r.sums.size-start)
	if r.buffer == nil {
		r.buffer = make([]byte, length)
	}
	chunk := r.buffer[:length]
	_, err := io.ReadFull(r.source, chunk)
	truncated := errs.IsAny(err, io.EOF, io.ErrUnexpectedEOF)
	if err != nil && !truncated {
		return err
	}
	if truncated || crc32.ChecksumIEEE(chunk) != r.sums.crcs[start/ChunkSize] {
		return mismatchError(r.digest)
	}
	r.unread = chunk[r.offset-start:]
	return nil
}
