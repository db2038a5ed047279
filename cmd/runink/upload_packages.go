package main

import (
	"context"
	"errors"
	"os"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/external"
)

// packages uploads the Python packages of a plan's steps, and returns them as inputs. Their folders are relative to dir.
func (u *uploader) packages(ctx context.Context, p *plan.Plan, dir string) (inputs []*v1.RunInput, _ error) {
	for i := range p.Blocks {
		b := &p.Blocks[i]
		packages := b.Packages()
		if packages == nil {
			continue
		}
		inputs = append(inputs, &v1.RunInput{Block: b.Name, Digest: packages.Digest, Size: packages.Size, File: "packages.tar"})
		if u.isDryRun {
			continue
		}
		stored, err := v1.NewArtifactServiceClient(u.api).Stat(ctx, &v1.StatBlobRequest{Digest: packages.Digest, Herd: u.herd})
		if err == nil && !stored.Complete {
			err = u.packageFolder(ctx, packages, dir)
		}
		if err != nil {
			return nil, errs.Wrap("step "+b.Name, err)
		}
	}
	return inputs, nil
}

func (u *uploader) packageFolder(ctx context.Context, compiled *plan.Packages, dir string) (err error) {
	f, err := os.CreateTemp("", "runink-packages-")
	if err != nil {
		return errs.E(errs.Exhausted, "upload", "%w", err).WithHint("set TMPDIR to a writable directory")
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	current, err := external.ArchivePackages(f, dir, compiled.Dir)
	if err != nil {
		return err
	}
	if current.Digest != compiled.Digest {
		return errs.E(errs.Conflict, "upload", "the packages in %s have changed since the bundle was built", compiled.Dir).WithHint("build the bundle again")
	}
	_, _, err = u.file(ctx, compiled.Dir, f.Name())
	return err
}
