package main

import (
	"context"
	"encoding/json"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/runink/runink/internal/errs"
)

// runPipeline runs a pipeline to completion and, if outputs is not empty, downloads its outputs into that directory.
func (d *devCluster) runPipeline(ctx context.Context, file, herd, outputs string) error {
	idFile := filepath.Join(filepath.Dir(d.dir.config()), "run-id")
	if err := d.runCommand(ctx, "run", file, "--herd", herd, "--wait", "--usage", "--id-file", idFile); err != nil || outputs == "" {
		return err
	}
	data, err := os.ReadFile(idFile)
	if err != nil {
		return errs.E(errs.Internal, "dev", "%w", err)
	}
	id := strings.TrimSpace(string(data))
	text, err := d.captureCommand(ctx, "artifact", "list", id, "-o", "json")
	if err != nil {
		return err
	}
	var run struct{ Outputs []struct{ Block, URI string } }
	if err := json.Unmarshal([]byte(text), &run); err != nil {
		return errs.E(errs.Internal, "dev", "read the list of outputs: %w", err)
	}
	if err := os.MkdirAll(outputs, 0o755); err != nil {
		return errs.E(errs.Invalid, "dev", "%w", err).WithField("--outputs").WithHint("choose a writable directory")
	}
	for _, o := range run.Outputs {
		name := o.Block
		switch _, extension, _ := strings.Cut(path.Base(o.URI), "."); {
		case !strings.HasPrefix(o.URI, "file://"): // published by a connector
			continue
		case extension != "" && !strings.Contains(o.URI, "{"): // a multi-file output becomes a directory and gets no extension
			name += "." + extension
		}
		if _, err := d.captureCommand(ctx, "artifact", "get", id+"/"+o.Block, "-o", filepath.Join(outputs, name)); err != nil {
			return err
		}
	}
	printf(d.c, "The outputs are in %s.\n", outputs)
	return nil
}
