package main

import (
	"context"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/configedit"
)

// editSiteSettings changes a section of the site that has a single record, and returns the resulting site. edit applies
// the flags to its argument. It returns a site with only that record, or nil if no flag was given.
func editSiteSettings(ctx context.Context, api *apiclient.Client, section string, edit func(*v1.Site) *v1.Site) (*v1.Site, error) {
	sites := v1.NewSiteServiceClient(api)
	stored, err := sites.Get(ctx, &v1.GetSiteRequest{})
	if err != nil {
		return nil, err
	}
	if edit(stored) == nil {
		return stored, nil
	}
	_, err = configedit.Edit(ctx, api, []string{section}, func(config *v1.Configuration) error {
		config.Site = edit(config.Site)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return sites.Get(ctx, &v1.GetSiteRequest{})
}
