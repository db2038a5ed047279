package main

import (
	"context"
	"errors"
	"io"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine/files"
)

// openRejected writes a dead-letter file with its rows decrypted, either to w or to file with mode 0600.
func openRejected(ctx context.Context, api *apiclient.Client, run, block, file string, w io.Writer) error {
	s, err := v1.NewArtifactServiceClient(api).OpenRejected(ctx, &v1.OpenRejectedRequest{Run: run, Block: block})
	if err != nil {
		return err
	}
	if file == "" || file == "-" {
		return receiveRejected(s.Recv, w)
	}
	return files.WriteFile(ctx, file, files.ModePrivate, func(w io.Writer) error { return receiveRejected(s.Recv, w) })
}

func receiveRejected(recv func() (*v1.OpenRejectedResponse, error), w io.Writer) error {
	for {
		m, err := recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if _, err := w.Write(m.Data); err != nil {
			return errs.E(errs.Invalid, "open rejected rows", "%w", err)
		}
	}
}
