package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/blobdir"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/units"
	"github.com/runink/runink/pipeline/engine/files"
)

// uploader uploads files for a herd and resumes interrupted uploads.
type uploader struct {
	api         *apiclient.Client
	herd        string
	out         io.Writer
	interactive bool // out is a terminal, so progress can be redrawn in place
	isDryRun    bool // only compute the digests
}

// Upload chunk size, retry limit and progress timing.
const (
	uploadChunk   = 512 << 10
	uploadRetries = 10
	progressAfter = time.Second
	progressEvery = 200 * time.Millisecond
)

func newUploader(api *apiclient.Client, herd string, out io.Writer) *uploader {
	return &uploader{api: api, herd: herd, out: out, interactive: clibase.IsTerminal(out)}
}

// file uploads one file and returns its digest and size. It skips a blob that is already stored.
func (u *uploader) file(ctx context.Context, label, path string) (string, int64, error) {
	const op = "upload"
	f, err := os.Open(path)
	if err != nil {
		return "", 0, errs.E(errs.NotFound, op, "%w", err).WithField(label)
	}
	defer f.Close()
	sum := sha256.New()
	n, err := io.Copy(sum, f)
	if err != nil {
		return "", 0, errs.E(errs.Invalid, op, "%w", err).WithField(label)
	}
	digest := blobdir.Digest(sum)
	if u.isDryRun {
		return digest, n, nil
	}
	c := v1.NewArtifactServiceClient(u.api)
	p := &progress{u: u, label: label, size: n, started: time.Now()}
	defer p.end()
	for try := 1; ; try++ {
		st, err := c.Stat(ctx, &v1.StatBlobRequest{Digest: digest, Herd: u.herd})
		if err != nil {
			return "", 0, err
		}
		if st.Complete {
			return digest, n, nil
		}
		err = u.send(ctx, f, digest, n, min(st.Uploaded, n), p)
		if err == nil {
			return digest, n, nil
		}
		// A control node returns Conflict if it does not have the part of the file that was already uploaded. The
		// next attempt asks for the offset again.
		retryable := errs.IsAny(err, errs.Unavailable, errs.Conflict, errs.Timeout)
		if !retryable || try == uploadRetries || ctx.Err() != nil {
			return "", 0, err
		}
		if err := retry.Sleep(ctx, time.Duration(try)*200*time.Millisecond); err != nil {
			return "", 0, err
		}
	}
}

// input uploads a source's input. Multiple files are uploaded as one archive.
func (u *uploader) input(ctx context.Context, s source) (_ *v1.RunInput, err error) {
	const op = "upload"
	in := &v1.RunInput{Block: s.block, File: filepath.Base(s.path), Uri: s.uri}
	paths, err := files.MatchFiles(s.path)
	if err != nil {
		return nil, err
	}
	if s.name == nil {
		in.Digest, in.Size, err = u.file(ctx, s.block, s.path)
		return in, err
	}
	f, err := os.CreateTemp("", "runink-files-")
	if err != nil {
		return nil, errs.E(errs.Exhausted, op, "%w", err).WithField(s.block).WithHint("set TMPDIR to a writable directory")
	}
	defer func() { err = errors.Join(err, os.Remove(f.Name())) }()
	if err := errors.Join(files.WriteArchive(f, paths, s.name), f.Close()); err != nil {
		return nil, err
	}
	in.Digest, in.Size, err = u.file(ctx, s.block, f.Name())
	return in, err
}

func (u *uploader) send(ctx context.Context, f *os.File, digest string, size, offset int64, p *progress) error {
	const op = "upload"
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := v1.NewArtifactServiceClient(u.api).Upload(ctx)
	if err != nil {
		return err
	}
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		return errs.E(errs.Invalid, op, "%w", err)
	}
	buf := make([]byte, uploadChunk)
	msg := &v1.UploadBlobRequest{Digest: digest, Size: size, Offset: offset, Herd: u.herd}
	for first := true; first || offset < size; first = false {
		n, err := io.ReadFull(f, buf[:min(uploadChunk, size-offset)])
		if err != nil && !(size == offset && errors.Is(err, io.EOF)) {
			return errs.E(errs.Invalid, op, "%s changed while it was being read: %w", f.Name(), err)
		}
		msg.Data = buf[:n]
		if err := stream.Send(msg); err != nil {
			break // CloseAndRecv returns the cause
		}
		msg = &v1.UploadBlobRequest{}
		offset += int64(n)
		p.update(offset)
	}
	_, err = stream.CloseAndRecv()
	return apiclient.FromStatus(v1.ArtifactService_Upload_FullMethodName, err)
}

// progress displays the progress of an upload that takes longer than a second.
type progress struct {
	u         *uploader
	label     string
	size      int64
	started   time.Time
	lastShown time.Time
}

func (p *progress) update(n int64) {
	now := time.Now()
	if !p.u.interactive || now.Sub(p.started) < progressAfter || now.Sub(p.lastShown) < progressEvery {
		return
	}
	p.lastShown = now
	clibase.WriteControl(p.u.out, "\r\x1b[K")
	fmt.Fprintf(p.u.out, "uploading %s: %s of %s, %d %%", p.label, units.Size(n), units.Size(p.size), 100*n/max(1, p.size))
}

func (p *progress) end() {
	if !p.lastShown.IsZero() {
		clibase.WriteControl(p.u.out, "\r\x1b[K")
	}
}
