package smb

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/cloudsoda/go-smb2"

	"github.com/runink/runink/sdk/connector"
)

// chunkSize is the number of bytes read per request. It is the maximum that servers allow.
const chunkSize = 1 << 20

// Read implements connector.Source.
func (c *client) Read(ctx context.Context, e connector.Endpoint, s connector.Split, w io.Writer) error {
	return c.ReadRange(ctx, e, s, 0, s.Size, w)
}

// ReadRange implements connector.Ranges. A negative length reads to the end.
func (c *client) ReadRange(ctx context.Context, e connector.Endpoint, s connector.Split, offset, length int64, w io.Writer) error {
	p, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	end := offset + length
	if length < 0 {
		end = s.Size
	}
	if offset < 0 || offset > end || end > s.Size {
		return fmt.Errorf("cannot read %s from byte %d to %d: its size is %d", p.uri(s.Name), offset, end, s.Size)
	}
	buf := make([]byte, min(chunkSize, end-offset))
	err = c.withShare(ctx, p, e.Auth, func(share *smb2.Share) (bool, error) {
		startOffset := offset
		var err error
		offset, err = copyFile(w, share, s, offset, end, buf)
		return offset > startOffset, err
	})
	return explain(err, "read %s", p.uri(s.Name))
}

// errChanged is returned for a file that changed during the run. Continuing would mix two versions.
var errChanged = connector.Invalid("run the pipeline again when the file is not being modified", "the file was changed or deleted after the run started")

// copyFile writes the bytes from offset to end to w, and returns the offset after the last byte written.
func copyFile(w io.Writer, share *smb2.Share, s connector.Split, offset, end int64, buf []byte) (int64, error) {
	if err := checkUnchanged(share, s); err != nil {
		return offset, err
	}
	f, err := share.Open(s.Name)
	if err != nil {
		return offset, err
	}
	offset, err = copyOpen(w, f, offset, end, buf)
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return offset, err
	}
	return offset, checkUnchanged(share, s)
}

func copyOpen(w io.Writer, f *smb2.File, offset, end int64, buf []byte) (int64, error) {
	for offset < end {
		n, err := f.ReadAt(buf[:min(int64(len(buf)), end-offset)], offset)
		if errors.Is(err, io.EOF) || err == nil && n == 0 {
			return offset, errChanged // the file has shrunk
		}
		if err != nil {
			return offset, err
		}
		if _, err := w.Write(buf[:n]); err != nil {
			return offset, err
		}
		offset += int64(n)
	}
	return offset, nil
}

// checkUnchanged returns an error if a file has changed since it was listed. It stats the path rather than the open
// file, because Samba does not update the modification time that it reports for an open handle.
func checkUnchanged(share *smb2.Share, s connector.Split) error {
	info, err := share.Stat(s.Name)
	if errors.Is(err, fs.ErrNotExist) {
		return errChanged
	}
	if err != nil {
		return err
	}
	if info.Size() != s.Size || version(info) != s.Version {
		return errChanged
	}
	return nil
}
