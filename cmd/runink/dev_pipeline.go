package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/runink/runink/internal/errs"
)

// runPipeline runs a pipeline to its end, and fetches its outputs into the folder outputs unless that is empty.
func (d *devCluster) runPipeline(ctx context.Context, file, herd, outputs string) error {
	idFile := filepath.Join(filepath.Dir(d.folder.config()), "run-id")
	if err := d.print(ctx, "run", file, "--herd", herd, "--wait", "--id-file", idFile); err != nil || outputs == "" {
		return err
	}
	data, err := os.ReadFile(idFile)
	if err != nil {
		return errs.E(errs.Internal, "dev", "%w", err)
	}
	id := strings.TrimSpace(string(data))
	text, err := d.typed(ctx, "artifact", "list", id, "-o", "json")
	if err != nil {
		return err
	}
	var run struct{ Outputs []struct{ Block, URI string } }
	if err := json.Unmarshal([]byte(text), &run); err != nil {
		return errs.E(errs.Internal, "dev", "read the list of outputs: %w", err)
	}
	if err := os.MkdirAll(outputs, 0o755); err != nil {
		return errs.E(errs.Invalid, "dev", "%w", err).WithField("--outputs").WithHint("name a folder that you may write to")
	}
	for _, o := range run.Outputs {
		name := o.Block
		switch _, extension, _ := strings.Cut(path.Base(o.URI), "."); {
		case !strings.HasPrefix(o.URI, "file://"): // A connector has published it.
			continue
		case extension != "" && !strings.Contains(o.URI, "{"): // An output of many files becomes a folder.
			name += "." + extension
		}
		if _, err := d.typed(ctx, "artifact", "get", id+"/"+o.Block, "-o", filepath.Join(outputs, name)); err != nil {
			return err
		}
	}
	fmt.Fprintf(d.c.OutOrStdout(), "The outputs are in %s.\n", outputs)
	return nil
}
