package main

import (
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/getent"
)

func newUserSyncCmd() *cobra.Command {
	var groups []string
	var herd string
	var dryRun bool
	c := &cobra.Command{
		Use: "sync", Short: "Record the members of some groups as this machine knows them", Args: cobra.NoArgs,
		Long: `Ask getent for the members of some groups, and record them with their ids, groups and home folders.
That covers LDAP, SSSD and Active Directory. Each group stands for the herd of its name, unless --herd
names one for all. Users keep their other herds, logins, shares and limits. A user who has left
a group loses its herd, and is removed with the last one. Ids below 1000 are left out.`,
		Example: "  runink user sync --groups analytics\n  runink user sync --groups staff,students --herd analytics",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			if len(groups) == 0 {
				return badUsage(c, "--groups is missing")
			}
			sites := v1.NewSiteServiceClient(api)
			recorded, err := sites.Get(c.Context(), &v1.GetSiteRequest{})
			if err != nil {
				return err
			}
			found, err := getent.Members(c.Context(), groups)
			if err != nil {
				return err
			}
			changed, gone := found.Changes(recorded, herd)
			for i := 0; !dryRun && err == nil && i < len(gone); i++ {
				_, err = sites.Delete(c.Context(), &v1.DeleteFromSiteRequest{Kind: "user", Name: gone[i]})
			}
			const most = 500 // in one request
			for some := range slices.Chunk(changed.Groups, most) {
				if !dryRun && err == nil {
					_, err = sites.Put(c.Context(), &v1.PutSiteRequest{Site: &v1.Site{Groups: some}})
				}
			}
			for some := range slices.Chunk(changed.Users, most) {
				if !dryRun && err == nil {
					_, err = sites.Put(c.Context(), &v1.PutSiteRequest{Site: &v1.Site{Users: some}})
				}
			}
			if err != nil {
				return err
			}
			return emit(c, changed, func(w io.Writer) {
				for _, u := range changed.Users {
					fmt.Fprintln(w, "put user", u.Name)
				}
				for _, name := range gone {
					fmt.Fprintln(w, "delete user", name)
				}
				fmt.Fprintf(w, "%d members; %d users and %d groups are new or differ, and %d users are gone\n", len(found.Users), len(changed.Users), len(changed.Groups), len(gone))
			})
		}),
	}
	c.Flags().StringSliceVar(&groups, "groups", nil, "the `GROUPS` whose members may submit jobs")
	c.Flags().StringVar(&herd, "herd", "", "the `HERD` of all members (default: that with the name of the group)")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only print the changes")
	addOutputFlag(c)
	return c
}
