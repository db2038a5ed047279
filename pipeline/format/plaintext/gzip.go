package plaintext

import (
	"bufio"
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"

	"github.com/runink/runink/internal/errs"
)

// gzipReader reads a gzip file, which may have several members. It ignores zeros after the last member, which are
// block padding on some media.
type gzipReader struct {
	in *bufio.Reader
	z  *gzip.Reader
}

func newGzipReader(in *bufio.Reader) (*gzipReader, error) {
	z, err := gzip.NewReader(in)
	if err != nil {
		return nil, err
	}
	z.Multistream(false)
	return &gzipReader{in, z}, nil
}

// Read implements io.Reader.
func (m *gzipReader) Read(p []byte) (int, error) {
	for {
		n, err := m.z.Read(p)
		if n > 0 || !errors.Is(err, io.EOF) {
			if errors.Is(err, io.EOF) {
				err = nil
			}
			return n, err
		}
		for {
			b, err := m.in.ReadByte()
			if err != nil {
				return 0, err // io.EOF after the last member
			}
			if b != 0 {
				break
			}
		}
		if err := m.in.UnreadByte(); err != nil {
			return 0, err
		}
		if err := m.z.Reset(m.in); errors.Is(err, gzip.ErrHeader) || errors.Is(err, io.ErrUnexpectedEOF) {
			return 0, errs.E(errs.Corrupt, "read source", "the gzip data is followed by uncompressed bytes").
				WithHint("copy the file again, or decompress it with gunzip, which ignores the trailing bytes")
		} else if err != nil {
			return 0, err
		}
		m.z.Multistream(false)
	}
}
