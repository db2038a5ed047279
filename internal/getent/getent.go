// Package getent reads users and groups by the program getent, which asks every source of the host's name service.
package getent

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

const (
	op = "ask getent"
	// firstID is the least id of a person. A job with a system's id could read that system's secrets.
	firstID = 1000
	nobody  = 65534
	// notFound is getent's exit code if one of the keys is unknown.
	notFound = 2
)

// Found is what the name service knows of the members of some groups. The herds of its users are the names of these groups.
type Found struct {
	Users  []*v1.User
	Groups []*v1.Group // all that the users are in
	asked  []string
}

// lines returns the entries of a database for some keys, or without keys all that it lists.
func lines(ctx context.Context, database string, keys ...string) (entries []string, err error) {
	out, err := exec.CommandContext(ctx, "getent", append([]string{"--", database}, keys...)...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() != notFound) {
		return nil, errs.E(errs.Unavailable, op, "%s: %w", database, err).WithHint("run the command on a submit host that knows the users")
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' }), nil
}

// lookUp is lines for any number of keys, of which there may be none.
func lookUp(ctx context.Context, database string, keys []string) (entries []string, err error) {
	for some := range slices.Chunk(keys, 1000) {
		more, err := lines(ctx, database, some...)
		if err != nil {
			return nil, err
		}
		entries = append(entries, more...)
	}
	return entries, nil
}

// LacksUser reports whether the name service has answered that it knows no user of that name.
func LacksUser(ctx context.Context, name string) bool {
	entries, err := lines(ctx, "passwd", name)
	return err == nil && len(entries) == 0
}

// fields splits an entry into at least n fields.
func fields(entry string, n int) []string {
	return append(strings.Split(entry, ":"), make([]string, n)...)
}

// id returns 0 for what is not the id of a person or of a group of people.
func id(text string) uint32 {
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil || n < firstID || n == nobody {
		return 0
	}
	return uint32(n)
}

// Members returns the users who are in one of the groups, also as their primary one.
//
// Errors: NotFound for a group that is unknown, as all are while the directory is away.
func Members(ctx context.Context, groups []string) (*Found, error) {
	listed, err := lines(ctx, "passwd")
	if err != nil {
		return nil, err
	}
	herds := map[string][]string{} // by user
	for _, name := range groups {
		entry, err := lines(ctx, "group", name)
		if err != nil {
			return nil, err
		} else if len(entry) == 0 {
			return nil, errs.E(errs.NotFound, op, "there is no group %q", name).WithHint("`getent group %s` must print it", name)
		}
		group := fields(entry[0], 4)
		members := strings.FieldsFunc(group[3], func(r rune) bool { return r == ',' })
		for _, user := range listed {
			if f := fields(user, 4); f[3] == group[2] && !slices.Contains(members, f[0]) {
				members = append(members, f[0])
			}
		}
		for _, member := range members {
			herds[member] = append(herds[member], name)
		}
	}
	found := &Found{asked: groups}
	return found, found.describe(ctx, herds)
}

func (found *Found) describe(ctx context.Context, herds map[string][]string) error {
	names := slices.Sorted(maps.Keys(herds))
	users, userErr := lookUp(ctx, "passwd", names)
	memberships, err := lookUp(ctx, "initgroups", names)
	if err := cmp.Or(userErr, err); err != nil {
		return err
	}
	groupsOf, gids := map[string][]string{}, map[string]bool{}
	for _, line := range memberships {
		if f := strings.Fields(line); len(f) > 0 {
			groupsOf[f[0]] = f[1:]
		}
	}
	for _, entry := range users {
		f := fields(entry, 6)
		u := &v1.User{Name: f[0], Uid: id(f[2]), Gid: id(f[3]), Home: f[5], Herds: herds[f[0]], Shares: 1}
		for _, gid := range groupsOf[u.Name] {
			if n := id(gid); n != 0 && n != u.Gid {
				u.Groups = append(u.Groups, n)
			}
		}
		if u.Gid == 0 && len(u.Groups) > 0 { // The primary group is often the system's group users.
			u.Gid, u.Groups = u.Groups[0], u.Groups[1:]
		}
		if u.Uid == 0 || u.Gid == 0 || len(u.Herds) == 0 {
			continue
		}
		slices.Sort(u.Groups)
		found.Users = append(found.Users, u)
		for _, gid := range append(u.Groups, u.Gid) {
			gids[strconv.Itoa(int(gid))] = true
		}
	}
	groups, err := lookUp(ctx, "group", slices.Sorted(maps.Keys(gids)))
	for _, entry := range groups {
		f := fields(entry, 3)
		found.Groups = append(found.Groups, &v1.Group{Name: f[0], Gid: id(f[2])})
	}
	return err
}

// Changes returns the records that have to be put, and the users that have to be deleted. If herd is not empty, it stands
// for all groups.
func (found *Found) Changes(recorded *v1.Site, herd string) (put *v1.Site, gone []string) {
	put, managed := &v1.Site{}, found.asked
	if herd != "" {
		managed = []string{herd}
	}
	members := map[string]*v1.User{}
	for _, u := range found.Users {
		if members[u.Name] = proto.CloneOf(u); herd != "" {
			members[u.Name].Herds = managed
		}
	}
	for _, old := range recorded.Users {
		u := cmp.Or(members[old.Name], &v1.User{})
		// The order is kept, because the first herd is the default.
		herds := slices.DeleteFunc(slices.Clone(old.Herds), func(h string) bool { return slices.Contains(managed, h) && !slices.Contains(u.Herds, h) })
		for _, h := range u.Herds {
			if !slices.Contains(herds, h) {
				herds = append(herds, h)
			}
		}
		if u.Name == "" {
			u = proto.CloneOf(old)
		}
		u.Herds, u.Logins, u.Shares, u.Limits = herds, old.Logins, old.Shares, old.Limits
		if delete(members, old.Name); len(herds) == 0 {
			gone = append(gone, old.Name)
		} else if !proto.Equal(u, old) {
			put.Users = append(put.Users, u)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		put.Users = append(put.Users, members[name])
	}
	names := map[uint32]string{}
	for _, g := range recorded.Groups {
		names[g.Gid] = g.Name
	}
	put.Groups = slices.DeleteFunc(slices.Clone(found.Groups), func(g *v1.Group) bool { return names[g.Gid] == g.Name })
	return put, gone
}
