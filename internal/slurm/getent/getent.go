// Package getent looks up users and groups with the getent command, which queries every source of the host's name
// service. Apart from finding further members of a group, it never depends on the service listing all users, or the
// members of a group.
package getent

import (
	"context"
	"errors"
	"maps"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

const (
	op = "run getent"
	// notFound is getent's exit code if one of the keys is unknown.
	notFound = 2
	// keysPerCall keeps the command line short.
	keysPerCall = 1000
)

// entry holds the fields of a line of passwd(5) or group(5). Missing fields are empty.
type entry [7]string

func (e entry) name() string { return e[0] }

// id returns the uid of a user, or the gid of a group.
func (e entry) id() uint32         { return parseID(e[2]) }
func (e entry) primaryGID() uint32 { return parseID(e[3]) }
func (e entry) home() string       { return e[5] }
func (e entry) members() []string {
	return strings.FieldsFunc(e[3], func(r rune) bool { return r == ',' })
}

// parseID returns 0, which no job may have, unless text is a uid or gid.
func parseID(text string) uint32 {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		return 0
	}
	return uint32(n)
}

func idText(id uint32) string { return strconv.FormatUint(uint64(id), 10) }

// run returns the lines that getent prints.
func run(ctx context.Context, args ...string) ([]string, error) {
	out, err := exec.CommandContext(ctx, "getent", args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() != notFound) {
		return nil, errs.E(errs.Unavailable, op, "%w", err).WithHint("run the command on a submit host that can resolve the users")
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' }), nil
}

// lookUpLines returns the lines of a database for any number of keys. Unknown keys have none.
func lookUpLines(ctx context.Context, database string, keys []string) (lines []string, err error) {
	for batch := range slices.Chunk(keys, keysPerCall) {
		more, err := run(ctx, append([]string{"--", database}, batch...)...)
		if err != nil {
			return nil, err
		}
		lines = append(lines, more...)
	}
	return lines, nil
}

func lookUp(ctx context.Context, database string, keys ...string) ([]entry, error) {
	lines, err := lookUpLines(ctx, database, keys)
	return parseEntries(lines), err
}

func parseEntries(lines []string) []entry {
	entries := make([]entry, len(lines))
	for i, line := range lines {
		copy(entries[i][:], strings.Split(line, ":"))
	}
	return entries
}

// UserUnknown reports whether the name service confirms that no user has this name. It returns false if the lookup
// fails.
func UserUnknown(ctx context.Context, name string) bool {
	entries, err := lookUp(ctx, "passwd", name)
	return err == nil && len(entries) == 0
}

// resolve returns the entry for each known key. A source may answer with another name than the key, in another case or
// with a domain, and getent does not say which key a line is for. The keys are therefore halved until that is clear.
func resolve(ctx context.Context, database string, keys []string) (map[string]entry, error) {
	entries, err := lookUp(ctx, database, keys...)
	if err != nil {
		return nil, err
	}
	byKey, rest := map[string]entry{}, entries
	for _, key := range keys {
		if len(rest) > 0 && (len(entries) >= len(keys) || rest[0].name() == key || idText(rest[0].id()) == key) {
			byKey[key], rest = rest[0], rest[1:]
		}
	}
	if len(rest) == 0 || len(keys) == 1 {
		return byKey, nil
	}
	clear(byKey)
	for half := range slices.Chunk(keys, (len(keys)+1)/2) {
		part, err := resolve(ctx, database, half)
		if err != nil {
			return nil, err
		}
		maps.Copy(byKey, part)
	}
	return byKey, nil
}

// Users returns the names, IDs, groups and home directories of users, by the names that it was given. It omits unknown
// users. A user's own name is the one that the name service prefers.
func Users(ctx context.Context, names []string) (map[string]*v1.User, error) {
	entries, err := resolve(ctx, "passwd", names)
	if err != nil {
		return nil, err
	}
	// getent takes a number for a uid, which may be that of somebody else.
	maps.DeleteFunc(entries, func(name string, e entry) bool { return parseID(name) == e.id() && e.id() != 0 && e.name() != name })
	return describe(ctx, entries)
}

// describe adds the groups to entries of passwd. Entries of the same name get the same user.
func describe(ctx context.Context, entries map[string]entry) (map[string]*v1.User, error) {
	byKey, byName := map[string]*v1.User{}, map[string]*v1.User{}
	for key, e := range entries {
		if byName[e.name()] == nil {
			byName[e.name()] = &v1.User{Name: e.name(), Uid: e.id(), Gid: e.primaryGID(), Home: e.home()}
		}
		byKey[key] = byName[e.name()]
	}
	names := slices.Sorted(maps.Keys(byName))
	lines, err := lookUpLines(ctx, "initgroups", names)
	if err != nil {
		return nil, err
	}
	for _, name := range names { // A name may contain spaces, so a line cannot be split without knowing it.
		if len(lines) == 0 || !strings.HasPrefix(lines[0]+" ", name+" ") {
			continue
		}
		u, gids := byName[name], lines[0][len(name):]
		lines = lines[1:]
		for text := range strings.FieldsSeq(gids) {
			if gid := parseID(text); gid != 0 && gid != u.Gid && !slices.Contains(u.Groups, gid) {
				u.Groups = append(u.Groups, gid)
			}
		}
		slices.Sort(u.Groups)
	}
	return byKey, nil
}

// Groups returns groups by the names or gids that it was given. It omits unknown groups, and that of root.
func Groups(ctx context.Context, keys []string) (map[string]*v1.Group, error) {
	entries, err := resolve(ctx, "group", keys)
	groups := map[string]*v1.Group{}
	for key, e := range entries {
		if e.id() != 0 {
			groups[key] = &v1.Group{Name: e.name(), Gid: e.id()}
		}
	}
	return groups, err
}

// GroupsOf returns the groups of the users, each user's primary group first.
func GroupsOf(ctx context.Context, users ...*v1.User) ([]*v1.Group, error) {
	var keys []string
	seen := map[uint32]bool{}
	for _, u := range users {
		for _, gid := range append([]uint32{u.Gid}, u.Groups...) {
			if !seen[gid] {
				keys, seen[gid] = append(keys, idText(gid)), true
			}
		}
	}
	byKey, err := Groups(ctx, keys)
	var groups []*v1.Group
	for _, key := range keys {
		if byKey[key] != nil {
			groups = append(groups, byKey[key])
		}
	}
	return groups, err
}

// Identity describes the user with the given uid. It returns nil for a system account and for an unknown user.
func Identity(ctx context.Context, uid uint32) (*v1.EnrolRequest, error) {
	if !job.IsRegularID(uid) {
		return nil, nil
	}
	entries, err := resolve(ctx, "passwd", []string{idText(uid)})
	if err != nil || len(entries) == 0 {
		return nil, err
	}
	users, err := describe(ctx, entries)
	if err != nil {
		return nil, err
	}
	u := users[idText(uid)]
	WithholdLargeGroups(u)
	groups, err := GroupsOf(ctx, u)
	if err != nil {
		return nil, err
	}
	return &v1.EnrolRequest{Name: u.Name, Uid: uid, Gid: u.Gid, Gids: u.Groups, Home: u.Home, Groups: groups}, nil
}
