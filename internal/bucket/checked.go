package bucket

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"sync/atomic"

	"github.com/runink/runink/internal/errs"
)

// Checked reads content of a known size and hash. It yields the last bytes only if the hash is right, so nobody who reads
// from it has all of a wrong content.
//
// Errors: errs.Corrupt for another hash, errs.Invalid for content that ends early, and those of the content.
type Checked struct {
	r          io.Reader
	size, left int64
	want       string
	sum        hash.Hash
	err        atomic.Pointer[error]
}

// Check returns a reader of the first size bytes of r, whose SHA-256 in hex is want.
func Check(r io.Reader, size int64, want string) *Checked {
	c := &Checked{r: r, size: size, left: size, want: want, sum: sha256.New()}
	c.verify()
	return c
}

// Err returns why reading failed, if it did. It may be called while another goroutine reads.
func (c *Checked) Err() error {
	if err := c.err.Load(); err != nil {
		return *err
	}
	return nil
}

func (c *Checked) fail(err error) { c.err.Store(&err) }

func (c *Checked) verify() {
	if c.left > 0 {
		return
	}
	if got := hex.EncodeToString(c.sum.Sum(nil)); got != c.want {
		c.fail(errs.E(errs.Corrupt, "check the content", "it has digest sha256:%s", got).WithField("digest").WithHint("nothing was stored; upload the file again"))
	}
}

// Read implements io.Reader.
func (c *Checked) Read(p []byte) (int, error) {
	if err := c.Err(); err != nil {
		return 0, err
	}
	if c.left == 0 {
		return 0, io.EOF
	}
	n, err := c.r.Read(p[:min(int64(len(p)), c.left)])
	c.sum.Write(p[:n])
	switch c.left -= int64(n); {
	case c.left == 0:
		c.verify()
	case errors.Is(err, io.EOF):
		c.fail(errs.E(errs.Invalid, "check the content", "it ended at %d of %d bytes", c.size-c.left, c.size).WithField("size").WithHint("nothing was stored; upload the file again"))
	case err != nil:
		c.fail(err)
	}
	if err := c.Err(); err != nil {
		return 0, err
	}
	return n, nil
}
