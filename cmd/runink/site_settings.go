package main

import (
	"context"
	"errors"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/configedit"
	"github.com/runink/runink/internal/errs"
)

// editSiteSettings changes a section of the site that has a single record, and returns the resulting site. edit applies
// the flags to its argument. It returns a site with only that record, or nil if no flag was given.
func editSiteSettings(ctx context.Context, api *apiclient.Client, section string, edit func(*v1.Site) *v1.Site) (*v1.Site, error) {
	sites := v1.NewSiteServiceClient(api)
	stored, err := sites.Get(ctx, &v1.GetSiteRequest{})
	if err != nil {
		return nil, err
	}
	changed := edit(stored)
	if changed == nil {
		return stored, nil
	}
	_, err = configedit.Edit(ctx, api, []string{section}, func(config *v1.Configuration) error {
		config.Site = edit(config.Site)
		return nil
	})
	if errors.Is(err, errs.Unimplemented) { // Before state version 5, a cluster cannot detect concurrent changes.
		err = putSite(ctx, api, changed)
	}
	if err != nil {
		return nil, err
	}
	return sites.Get(ctx, &v1.GetSiteRequest{})
}
