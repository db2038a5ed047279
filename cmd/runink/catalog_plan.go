package main

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/plan"
)

// catalogTimeout is how long `runink plan` waits for the cluster. It is short because a plan is still useful without
// the catalog.
const catalogTimeout = 800 * time.Millisecond

// addCatalogFlags adds the flags that warnOfChanges uses.
func addCatalogFlags(c *cobra.Command) {
	c.Long += `

If a cluster is configured, the command also checks its catalog and warns about breaking changes and
deprecated sources.`
	c.Flags().String("herd", "", "herd whose catalog to check, if the pipeline has no @herd")
	c.Flags().Bool("offline", false, "do not check the cluster's catalog")
	addClientFlags(c)
}

// warnOfChanges warns about breaking changes that running the plans would cause. It does nothing if there is no
// configured cluster or no herd.
func warnOfChanges(c *cobra.Command, plans []*plan.Plan) {
	if c.Flag("offline").Value.String() == "true" {
		return
	}
	warnings, err := checkCatalog(c, plans)
	for _, w := range warnings {
		eprintf(c, "warning: %s\n", sanitize(w))
	}
	if err != nil {
		eprintf(c, "note: cannot check the catalog for breaking changes (use --offline to skip the check): %v\n", err)
	}
}

func checkCatalog(c *cobra.Command, plans []*plan.Plan) (warnings []string, err error) {
	cfg, err := clientconfig.Load()
	if err != nil || cmp.Or(flagOrEnv(c, "context", envContext), cfg.Current) == "" {
		return nil, err
	}
	outer := c.Context()
	ctx, cancel := context.WithTimeout(outer, catalogTimeout)
	defer cancel()
	c.SetContext(ctx) // dialAPI may have to renew a login session, and the timeout must cover that too
	defer c.SetContext(outer)
	d := &contractDiffer{c: c}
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
