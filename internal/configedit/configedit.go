// Package configedit changes parts of a cluster's configuration without losing concurrent changes.
package configedit

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

const (
	// maxAttempts is also the number of concurrent edits that all succeed, because one of them wins each round.
	maxAttempts = 32
	maxBackoff  = 100 * time.Millisecond
)

// Edit exports sections, lets edit modify them, and applies the result atomically. Records that edit removes are
// deleted. If somebody else changes the sections in the meantime, Edit starts again and calls edit with the new content.
// The configuration's Site is never nil.
func Edit(ctx context.Context, api grpc.ClientConnInterface, sections []string, edit func(*v1.Configuration) error) (resp *v1.ApplyConfigurationResponse, err error) {
	client := v1.NewConfigurationServiceClient(api)
	for range maxAttempts {
		var c *v1.Configuration
		if c, err = client.Export(ctx, &v1.ExportConfigurationRequest{Sections: sections}); err != nil {
			return nil, err
		}
		if c.Site == nil {
			c.Site = &v1.Site{}
		}
		if err := edit(c); err != nil {
			return nil, err
		}
		resp, err = client.Apply(ctx, &v1.ApplyConfigurationRequest{Configuration: c, Prune: sections, Edit: true})
		e, ok := errors.AsType[*errs.Error](err)
		if !ok {
			return resp, err
		}
		if e.Field != "revisions" {
			return nil, e.WithField(fieldInRecord(e.Field))
		}
		if err := retry.Sleep(ctx, rand.N(maxBackoff)); err != nil {
			return nil, err
		}
	}
	return nil, errs.E(errs.Conflict, "edit configuration", "other changes kept interfering").WithHint("try again; nothing was changed")
}

// fieldInRecord removes the position of the record from a field path, because the caller's user has never seen the list.
func fieldInRecord(path string) string {
	_, field, _ := strings.Cut(path, "].")
	return field
}
