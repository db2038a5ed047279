package service

import (
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"io"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/blobdir"
	"github.com/runink/runink/internal/errs"
)

// ReserveBlob reserves space for a blob within the herd's storage quota, using artifacts.Store.Reserve. digest is
// empty if it is not known yet. Callers skip the reservation for a blob that must be stored even if the herd is over
// its quota. An example is the copy of an output that is written when a person's rows are erased.
func (h *Host) ReserveBlob(ctx context.Context, herd, digest string, size int64) (release func(), err error) {
	v, err := h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	record, _, err := identity.ReadHerd(v, herd)
	if err != nil {
		return nil, err
	}
	return h.Blobs.Reserve(ctx, herd, digest, size, record.StorageQuota)
}

// WriteBlob durably stores the output of write as a blob that belongs to herd. The blob is garbage-collected unless
// a command references it soon.
func (h *Host) WriteBlob(ctx context.Context, herd string, write func(io.Writer) error) (digest string, size int64, err error) {
	return h.WriteBlobAs(ctx, CallerOf(ctx).String(), herd, write)
}

// WriteBlobAs is like WriteBlob, but audits the given principal instead of the caller.
func (h *Host) WriteBlobAs(ctx context.Context, principal, herd string, write func(io.Writer) error) (digest string, size int64, err error) {
	f, err := h.Blobs.Scratch()
	if err != nil {
		return "", 0, err
	}
	defer f.Close()
	sum := sha256.New()
	w := bufio.NewWriter(io.MultiWriter(f, sum))
	if err := write(w); err != nil {
		return "", 0, err
	}
	flushErr := w.Flush()
	size, err = f.Seek(0, io.SeekCurrent)
	if err := errors.Join(flushErr, err); err != nil {
		return "", 0, errs.E(errs.Exhausted, "write blob", "%w", err)
	}
	digest = blobdir.Digest(sum)
	_, err = h.Blobs.Upload(ctx, principal, herd, digest, size, 0, artifacts.SourceOf(io.NewSectionReader(f, 0, size), size))
	return digest, size, err
}
