package getent

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"buf.build/go/protovalidate"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

// nameService makes the real getent read the given passwd and group files, in a separate mount namespace.
func nameService(t *testing.T, passwd, group string) {
	dir := t.TempDir()
	wrapper := fmt.Sprintf("#!/bin/sh\nexec unshare -m sh -c 'mount --bind %s/passwd /etc/passwd; mount --bind %[1]s/group /etc/group; exec /usr/bin/getent \"$@\"' sh \"$@\"\n", dir)
	for name, text := range map[string]string{"passwd": passwd, "group": group, "getent": wrapper} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

func TestMembersBecomeUsers(t *testing.T) {
	testenv.Needs(t, "getent")
	nameService(t, "root:x:0:0::/root:/bin/sh\nada:x:2001:2000::/home/ada:/bin/sh\nbob:x:2002:100::/home/bob:/bin/sh\neve:x:2003:2003::/home/eve:/bin/sh\n",
		"root:x:0:\nshadow:x:42:ada\nusers:x:100:\nrender:x:105:bob\nssl-cert:x:110:ada,bob\nlibvirt:x:120:bob\nnogroup:x:65534:bob\nlab:x:2000:root,bob,away\nsolver:x:3000:ada\n")
	recorded := &v1.Site{Users: []*v1.User{
		{Name: "ada", Uid: 2001, Gid: 2000, Groups: []uint32{110}, Herds: []string{"other"}, Shares: 5},
		{Name: "away", Uid: 2006, Gid: 2006, Herds: []string{"lab"}},
		{Name: "eve", Uid: 2003, Gid: 2003, Herds: []string{"lab"}},
		{Name: "joe", Uid: 2004, Gid: 2004, Herds: []string{"lab", "other"}, Access: &v1.UserAccess{Associations: []*v1.Association{{Herd: "lab"}}}},
		{Name: "kim", Uid: 2005, Gid: 2005, Herds: []string{"other"}},
		{Name: "primary", Uid: 2007, Gid: 2000, Herds: []string{"lab"}},
	}}
	sync := Sync{Groups: []string{"lab"}, Check: validate}
	changes, err := sync.Plan(t.Context(), recorded)
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(changes.Deleted, changes.Unconfirmed, changes.Withheld)
	for _, u := range changes.Put.Users {
		got += fmt.Sprintln("", u.Name, u.Uid, u.Gid, u.Groups, u.Home, u.Herds, u.Shares)
		if len(u.Access.GetAssociations()) > 0 {
			t.Errorf("user %s keeps an association in a former herd", u.Name)
		}
	}
	for _, g := range changes.Put.Groups {
		got += fmt.Sprint(" ", g.Name, "=", g.Gid)
	}
	want := "[eve] [away primary] [libvirt nogroup shadow ssl-cert] ada 2001 2000 [110 3000] /home/ada [other lab] 5\n joe 2004 2004 []  [other] 0\n bob 2002 100 [105 2000] /home/bob [lab] 1\n" +
		" lab=2000 solver=3000 users=100 render=105"
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if again, err := sync.Plan(t.Context(), changes.Put); err != nil || len(again.Put.Users)+len(again.Put.Groups)+len(again.Deleted) > 0 {
		t.Errorf("a second run gives %v, %v; want no changes", again, err)
	}
	if _, err := (Sync{Groups: []string{"lab", "away"}}).Plan(t.Context(), recorded); !errors.Is(err, errs.NotFound) {
		t.Errorf("unknown group: got %v, want NotFound", err)
	}
}

func validate(u *v1.User) error { return protovalidate.Validate(u) }

// ignoreCase makes getent find the lower-case names of nameService in any case, as SSSD does for Active Directory.
func ignoreCase(t *testing.T) {
	dir := t.TempDir()
	wrapper := "#!/bin/bash\nPATH=${PATH#*:} exec getent \"${@,,}\"\n"
	if err := os.WriteFile(filepath.Join(dir, "getent"), []byte(wrapper), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

func TestAnswersBelongToTheirKeys(t *testing.T) {
	testenv.Needs(t, "getent")
	nameService(t, "ada:x:2001:2000::/a:/bin/sh\nbob:x:2002:2000::/b:/bin/sh\njo 7:x:2003:2000::/j:/bin/sh\n", "lab:x:3000:jo 7,bob\n")
	ignoreCase(t)
	keys := []string{"Ada", "gone", "ada", "BOB", "2001", "Jo 7"}
	want := map[string]string{"Ada": "ada []", "ada": "ada []", "BOB": "bob [3000]", "Jo 7": "jo 7 [3000]"}
	for first := range keys {
		for last := first; last < len(keys); last++ {
			asked := keys[first : last+1]
			users, err := Users(t.Context(), asked)
			if err != nil {
				t.Fatal(err)
			}
			for _, key := range asked {
				if u := users[key]; (u == nil) != (want[key] == "") || u != nil && fmt.Sprint(u.Name, " ", u.Groups) != want[key] {
					t.Errorf("%q among %q: got %v, want %q", key, asked, u, want[key])
				}
			}
		}
	}
}

func TestOneMemberBlocksNoOthers(t *testing.T) {
	testenv.Needs(t, "getent")
	passwd, group := "", "lab:x:2000:\nhuge:x:3000000000:bob\n"
	for _, user := range []string{"ada:x:2001", "bob:x:2002", "twin:x:2002", "big:x:3000000000", "jo doe:x:2004", "many:x:2005"} {
		passwd += user + ":2000::/home:/bin/sh\n"
	}
	for i := range 130 {
		group += fmt.Sprintf("g%d:x:%d:many\n", i, 4000+i)
	}
	nameService(t, passwd, group)
	ignoreCase(t)
	recorded := &v1.Site{Users: []*v1.User{
		{Name: "Ada", Uid: 2001, Gid: 2000, Herds: []string{"lab"}},
		{Name: "many", Uid: 2005, Gid: 2000, Groups: []uint32{4000}, Herds: []string{"other"}},
	}}
	changes, err := Sync{Groups: []string{"Lab"}, Check: validate}.Plan(t.Context(), recorded)
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(changes.Deleted, changes.Withheld)
	for _, u := range changes.Put.Users {
		got += fmt.Sprint(" ", u.Name, u.Groups, u.Herds)
	}
	for _, problem := range changes.Problems {
		got += " " + strings.Split(problem, `"`)[1]
	}
	if want := "[] [huge] Ada[] [lab] many[4000] [other lab] bob[] [lab] many big jo doe twin"; got != want {
		t.Errorf("got  %s\nwant %s\n%q", got, want, changes.Problems)
	}
}
