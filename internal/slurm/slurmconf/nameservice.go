package slurmconf

import (
	"slices"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
)

// NameService looks up Unix users and groups. Both methods return their results by key, and omit unknown keys. The
// name of a result may differ from its key, for example in case.
type NameService interface {
	// Users returns the IDs, groups and home directories of users.
	Users(names []string) (map[string]*v1.User, error)
	// Groups returns the groups with the given names or gids, except that of root.
	Groups(keys []string) (map[string]*v1.Group, error)
}

// unixFiles is a NameService that reads files in passwd(5) and group(5) format. If a name appears more than once, the
// first line wins. It reports invalid lines to the importer.
type unixFiles struct {
	*importer
	passwd, group string
}

// each calls fn with the fields of each line. id parses one of them as a uid or gid.
func (f *unixFiles) each(file string, columns int, fn func(id func(int) uint32, fields []string)) error {
	all, err := f.lines(file)
	for _, l := range all {
		fields := strings.Split(l.text, ":")
		switch {
		case l.text == "" || strings.ContainsAny(l.text[:1], "#+-"): // + and - refer to NIS
		case len(fields) != columns:
			return l.errorf("expected %d colon-separated fields", columns)
		default:
			fn(func(i int) uint32 { return uint32(f.count(setting{l.Place, "id", fields[i]})) }, fields)
		}
	}
	return err
}

// Users implements NameService.
func (f *unixFiles) Users(names []string) (map[string]*v1.User, error) {
	users, found := map[string]*v1.User{}, map[string]*v1.User{}
	err := f.each(f.passwd, 7, func(id func(int) uint32, fields []string) {
		if users[fields[0]] == nil {
			users[fields[0]] = &v1.User{Name: fields[0], Uid: id(2), Gid: id(3), Home: fields[5]}
		}
	})
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if users[name] != nil {
			found[name] = users[name]
		}
	}
	return found, f.each(f.group, 4, func(id func(int) uint32, fields []string) {
		for _, member := range splitAtCommas(fields[3]) {
			if u, gid := users[member], id(2); u != nil && gid != 0 && gid != u.Gid && !slices.Contains(u.Groups, gid) {
				u.Groups = append(u.Groups, gid)
			}
		}
	})
}

// Groups implements NameService.
func (f *unixFiles) Groups(keys []string) (map[string]*v1.Group, error) {
	wanted, found := map[string]bool{}, map[string]*v1.Group{}
	for _, key := range keys {
		wanted[key] = true
	}
	err := f.each(f.group, 4, func(id func(int) uint32, fields []string) {
		g := &v1.Group{Name: fields[0], Gid: id(2)}
		for _, key := range []string{g.Name, strconv.Itoa(int(g.Gid))} {
			if g.Gid != 0 && wanted[key] && found[key] == nil {
				found[key] = g
			}
		}
	})
	return found, err
}
