package jobs

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
)

// chooseHerd sets the default herd of a new job, and rejects a herd in which the user may not submit jobs.
func chooseHerd(r barn.Reader, u *v1.User, spec *v1.JobSpec) error {
	herds := slicesx.Without(u.Herds, func(herd string) bool { return slices.Contains(u.Directory.GetLapsed(), herd) })
	if len(herds) == 0 {
		return errs.E(errs.Denied, invalidAccount, "user %s is no longer in a group that has an account", u.Name).WithHint("check your groups with `id %s`", u.Name)
	}
	if spec.Herd = cmp.Or(spec.Herd, herds[0]); slices.Contains(herds, spec.Herd) {
		return nil
	}
	return notAMember(r, u.Name, spec.Herd, herds)
}

func notAMember(r barn.Reader, user, herd string, own []string) error {
	account, nameErr := site.AccountName(r, herd)
	choices, err := listAccounts(r, own)
	return cmp.Or[error](nameErr, err, errs.E(errs.Denied, invalidAccount, "user %s is not a member of account %q", user, account).WithHint("use one of: %s", choices))
}

// listAccounts returns the names that the Slurm commands have for herds, for a message.
func listAccounts(r barn.Reader, herds []string) (_ string, err error) {
	names := make([]string, len(herds))
	for i, herd := range herds {
		if names[i], err = site.AccountName(r, herd); err != nil {
			return "", err
		}
	}
	return strings.Join(names, ", "), nil
}

// herdAfter returns the herd that a job has after an update.
func (r *record) herdAfter(state barn.Reader, u *v1.JobUpdate) (string, error) {
	if u.Herd == nil || *u.Herd == r.Spec.Herd {
		return r.Spec.Herd, nil
	}
	owner, err := site.User(state, r.UID)
	if err != nil {
		return "", err
	}
	return site.HerdNamed(state, owner.Herds, *u.Herd)
}

// accountNames returns the Slurm names of the herds that the caller can see, where they have one.
func accountNames(r barn.Reader, who caller) (map[string]string, error) {
	if who.user == nil {
		return site.AccountNames(r)
	}
	names := map[string]string{}
	for _, herd := range who.user.Herds {
		name, err := site.AccountName(r, herd)
		if err != nil {
			return nil, err
		}
		if name != herd {
			names[herd] = name
		}
	}
	return names, nil
}

// namingStream adds account names to the first response of a listing.
type namingStream struct {
	grpc.ServerStreamingServer[v1.ListJobsResponse]
	names map[string]string
}

// Send implements grpc.ServerStreamingServer.
func (s *namingStream) Send(m *v1.ListJobsResponse) error {
	m.AccountNames, s.names = s.names, nil
	return s.ServerStreamingServer.Send(m)
}
