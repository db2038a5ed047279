package bucket

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"

	"github.com/runink/runink/internal/errs"
)

// Names of objects that are no blobs.
const (
	// markName is there for as long as the folder is in use.
	markName  = "runink-store"
	probeName = "runink-probe"
)

// Marked returns nil if Probe has accepted this folder, or the one that it is a copy of.
func (b *Bucket) Marked(ctx context.Context) error {
	r, _, err := b.Get(ctx, markName, 0) // The answer to HEAD would not say why it fails.
	if err != nil {
		return err
	}
	return r.Close()
}

// Probe tries everything that the cluster needs of a store, and marks the folder.
func (b *Bucket) Probe(ctx context.Context) error {
	const op = "try the S3 store"
	text := []byte("A Runink cluster keeps its blobs in this folder, and deletes those that it does not know.\n")
	o := Object{Name: probeName, Size: int64(len(text)), SHA256: hashOf(text), Writer: "probe"}
	unfit := func(what string) error {
		return errs.E(errs.Invalid, op, "the server %s", what).WithHint("use another server, or the embedded store")
	}
	if err := b.Put(ctx, o, bytes.NewReader(text)); err != nil {
		return err
	}
	req, err := b.SignPut(ctx, o)
	if err != nil {
		return err
	}
	// Servers name this refusal in different ways, so the read below decides.
	refused := b.Client.Put(ctx, req, strings.NewReader(strings.Repeat("x", len(text))), o.Size)
	r, _, err := b.Get(ctx, probeName, 1)
	if err != nil {
		return err
	}
	got, err := io.ReadAll(io.LimitReader(r, o.Size))
	if err := errors.Join(err, r.Close()); err != nil {
		return err
	}
	if refused == nil || !bytes.Equal(got, text[1:]) {
		return unfit("stores content that does not have the signed SHA-256, so a node could replace any blob")
	}
	if there, err := b.Head(ctx, probeName); err != nil {
		return err
	} else if there.Writer != o.Writer {
		return unfit("does not keep the metadata of objects")
	}
	if _, _, err := b.List(ctx, ""); err != nil {
		return err
	}
	if err := b.Delete(ctx, probeName); err != nil {
		return err
	}
	o.Name = markName
	return b.Put(ctx, o, bytes.NewReader(text))
}
