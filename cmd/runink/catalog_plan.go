package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/internal/dataset"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// catalogPatience is how long plan waits for a cluster. A plan is useful without one.
const catalogPatience = 800 * time.Millisecond

// addCatalogFlags adds the flags of warnOfChanges.
func addCatalogFlags(c *cobra.Command) {
	c.Long += `

If a cluster is configured, plan also asks its catalog, and warns of breaking changes and deprecated sources.`
	c.Flags().String("herd", "", "herd whose catalog is asked, if the pipeline has no @herd")
	c.Flags().Bool("offline", false, "do not ask the cluster's catalog")
	addClientFlags(c)
}

// warnOfChanges prints what runs of the plans would break. It does nothing without a configured cluster or without a herd.
func warnOfChanges(c *cobra.Command, plans []*plan.Plan) {
	if c.Flag("offline").Value.String() == "true" {
		return
	}
	warnings, err := askCatalog(c, plans)
	for _, w := range warnings {
		fmt.Fprintf(c.ErrOrStderr(), "warning: %s\n", harmless(nil, []byte(w), ""))
	}
	if err != nil && errs.KindOf(err) != errs.Unimplemented { // a cluster of an earlier release has no catalog
		fmt.Fprintf(c.ErrOrStderr(), "note: the catalog was not asked about breaking changes (--offline skips it): %v\n", err)
	}
}

func askCatalog(c *cobra.Command, plans []*plan.Plan) (warnings []string, err error) {
	cfg, err := loadClientConfig()
	if err != nil || cmp.Or(flagOrEnv(c, "context", envContext), cfg.Current) == "" {
		return nil, err
	}
	outer := c.Context()
	ctx, cancel := context.WithTimeout(outer, catalogPatience)
	defer cancel()
	c.SetContext(ctx) // dialing may renew a session
	defer c.SetContext(outer)
	d := &differ{c: c}
	defer d.close()
	for _, p := range plans {
		herd := cmp.Or(p.Herd, c.Flag("herd").Value.String())
		if herd == "" {
			continue
		}
		catalog, err := d.catalog()
		if err != nil {
			return warnings, err
		}
		res, err := catalog.Check(ctx, dataset.CheckRequest(herd, p, nil))
		if err != nil {
			return warnings, err
		}
		warnings = append(warnings, dataset.Warnings(res.GetImpacts())...)
	}
	return warnings, nil
}
