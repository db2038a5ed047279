package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/slurm/getent"
	"github.com/runink/runink/internal/slurm/slurmconf"
)

func newUserSyncCmd() *cobra.Command {
	sync := getent.Sync{Check: func(u *v1.User) error { return slurmconf.Validate(u) }}
	var dryRun bool
	c := &cobra.Command{
		Use: "sync", Short: "Sync batch job users from this machine's Unix groups", Args: cobra.NoArgs,
		Long: `Look up the members of the given groups with getent, and register them with their IDs, groups and home
directories. This works with LDAP, SSSD and Active Directory. Users with a uid below 1000 are skipped.

Each group maps to the herd that admits it (job-account put --groups) or has its name, unless --herd
specifies one herd for all of them. Users keep their other herds, logins, shares and limits. A user who
has left a group loses that group's herd, and is deleted when no herds remain. With SSSD, users are
removed only if sssctl confirms that the directory is online.`,
		Example: "  runink user sync --groups analytics\n  runink user sync --groups staff,students --herd analytics",
		RunE: withAPI(func(c *clusterCmd) error {
			if len(sync.Groups) == 0 {
				return badUsage(c, "--groups is required")
			}
			recorded, err := v1.NewSiteServiceClient(c).Get(c.Context(), &v1.GetSiteRequest{})
			if err != nil {
				return err
			}
			changes, err := sync.Plan(c.Context(), recorded)
			if err == nil && !dryRun {
				err = applyUserChanges(c.Context(), c.Client, changes)
			}
			if err != nil {
				return err
			}
			warnAboutUsers(c.ErrOrStderr(), changes)
			return emit(c, changes.Put, func(w io.Writer) { printUserChanges(w, changes) })
		}),
	}
	f := c.Flags()
	f.StringSliceVar(&sync.Groups, "groups", nil, "`GROUPS` whose members can submit jobs")
	f.StringVar(&sync.Herd, "herd", "", "`HERD` for all members (default: the herd of each group)")
	f.BoolVar(&sync.TrustAbsence, "directory-is-online", false, "remove users who seem to have left, even if that cannot be confirmed")
	f.BoolVar(&dryRun, "dry-run", false, "print the changes without applying them")
	return withOutputFlag(c)
}

func applyUserChanges(ctx context.Context, api *apiclient.Client, changes *getent.Changes) error {
	for _, name := range changes.Deleted {
		if _, err := v1.NewSiteServiceClient(api).Delete(ctx, &v1.DeleteFromSiteRequest{Kind: "user", Name: name}); err != nil {
			return err
		}
	}
	return putUsers(ctx, api, changes.Put)
}

// recordsPerRequest limits the size of a request so that it fits in one Raft log entry.
const recordsPerRequest = 200

// putUsers stores the groups and users of s, however many there are.
func putUsers(ctx context.Context, api *apiclient.Client, s *v1.Site) error {
	for groups := range slices.Chunk(s.Groups, recordsPerRequest) {
		if err := putSite(ctx, api, &v1.Site{Groups: groups}); err != nil {
			return err
		}
	}
	for users := range slices.Chunk(s.Users, recordsPerRequest) {
		if err := putSite(ctx, api, &v1.Site{Users: users}); err != nil {
			return err
		}
	}
	return nil
}

func warnAboutUsers(w io.Writer, changes *getent.Changes) {
	for _, problem := range changes.Problems {
		fmt.Fprintln(w, "warning:", problem)
	}
	if len(changes.Withheld) > 0 {
		fmt.Fprintf(w, "warning: jobs do not get the system groups %s\n", strings.Join(changes.Withheld, ", "))
		fmt.Fprintln(w, "hint: to give a user one of them, add its gid with `runink user set USER --groups`")
	}
	if len(changes.Unconfirmed) > 0 {
		fmt.Fprintf(w, "warning: %s may have left a group, but nothing confirms that the directory is online, so they stay\n", strings.Join(changes.Unconfirmed, ", "))
		fmt.Fprintln(w, "hint: run the command as root on a host with sssctl, or check the directory and add --directory-is-online")
	}
}

func printUserChanges(w io.Writer, changes *getent.Changes) {
	put := changes.Put
	for _, u := range put.Users {
		fmt.Fprintln(w, "put user", u.Name)
	}
	for _, name := range changes.Deleted {
		fmt.Fprintln(w, "delete user", name)
	}
	fmt.Fprintf(w, "%d members; %d users and %d groups are new or changed, and %d users are removed\n", changes.Members, len(put.Users), len(put.Groups), len(changes.Deleted))
}
