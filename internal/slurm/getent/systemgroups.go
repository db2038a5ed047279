package getent

import (
	"math"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job"
)

// IsOpenToJobs reports whether a group's members may have it in jobs without an operator's decision. Any other system
// group may give control over a host or its secrets. GPUs need render and video.
func IsOpenToJobs(g *v1.Group) bool {
	return job.IsRegularID(g.Gid) || g.Gid == job.UsersGID || g.Name == "render" || g.Name == "video"
}

// WithholdSystemGroups takes from u the groups that are not open to jobs, except those whose gids are in granted. It
// returns their names, or their gids if known lacks them. A withheld primary group is replaced by the group users.
func WithholdSystemGroups(u *v1.User, known []*v1.Group, granted []uint32) (withheld []string) {
	withhold := func(gid uint32) bool {
		if job.IsRegularID(gid) || slices.Contains(granted, gid) {
			return false
		}
		g := &v1.Group{Name: idText(gid), Gid: gid}
		if i := slices.IndexFunc(known, func(k *v1.Group) bool { return k.Gid == gid }); i >= 0 {
			g = known[i]
		}
		if IsOpenToJobs(g) {
			return false
		}
		withheld = append(withheld, g.Name)
		return true
	}
	if withhold(u.Gid) {
		u.Gid = job.UsersGID
	}
	u.Groups = slicesx.Without(u.Groups, func(gid uint32) bool { return gid == u.Gid || withhold(gid) })
	return withheld
}

// WithholdLargeGroups takes from u the supplementary groups whose gids the cluster cannot store, and returns those gids.
func WithholdLargeGroups(u *v1.User) (withheld []uint32) {
	var kept []uint32
	for _, gid := range u.Groups {
		if gid > math.MaxInt32 {
			withheld = append(withheld, gid)
		} else {
			kept = append(kept, gid)
		}
	}
	u.Groups = kept
	return withheld
}
