package service

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/errs"
)

// ReserveBlob is artifacts.Store.Reserve with the herd's quota. digest is empty if it is not known yet. What must never
// fail for a quota, such as the copy of an output without a person's rows, is stored without it.
func (h *Host) ReserveBlob(ctx context.Context, herd, digest string, size int64) (release func(), err error) {
	v, err := h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	record, _, err := identity.ReadHerd(v, herd)
	if err != nil {
		return nil, err
	}
	return h.Blobs.Reserve(ctx, herd, digest, size, record.Stored)
}

// WriteBlob stores what write writes for a herd, durably. The blob is collected unless a command refers to it soon.
func (h *Host) WriteBlob(ctx context.Context, herd string, write func(io.Writer) error) (digest string, size int64, err error) {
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
		return "", 0, errs.E(errs.Exhausted, "write a blob", "%w", err)
	}
	digest = "sha256:" + hex.EncodeToString(sum.Sum(nil))
	_, err = h.Blobs.Upload(ctx, CallerOf(ctx).String(), herd, digest, size, 0, artifacts.SourceOf(io.NewSectionReader(f, 0, size), size))
	return digest, size, err
}
