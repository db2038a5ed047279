package servers

import (
	"bufio"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

//go:embed sssd.sh
var sssdScript string

// sssdConfig is that of a large site: SSSD lists neither all users nor the members of a group. Its caches expire at
// once, so tests see each change.
const sssdConfig = `[sssd]
services = nss, ifp
domains = test
[nss]
memcache_timeout = 0
entry_negative_timeout = 0
entry_cache_nowait_percentage = 0
[domain/test]
id_provider = ldap
auth_provider = none
ldap_uri = ldap://127.0.0.1
ldap_search_base = dc=test
ldap_id_use_start_tls = false
enumerate = false
ignore_group_members = true
entry_cache_timeout = 1
`

// slapdConfig is slapd.conf. Its arguments are the directory of the packages and the working directory.
const slapdConfig = `include %[1]s/etc/ldap/schema/core.schema
include %[1]s/etc/ldap/schema/cosine.schema
include %[1]s/etc/ldap/schema/nis.schema
modulepath /usr/lib/ldap
moduleload back_mdb
pidfile /run/slapd.pid
database mdb
suffix dc=test
rootdn cn=admin,dc=test
rootpw secret
directory %[2]s/db
`

// busConfig configures the private message bus through which sssctl reaches SSSD.
const busConfig = `<busconfig><type>system</type><listen>unix:path=/run/dbus/system_bus_socket</listen><auth>EXTERNAL</auth>
<policy context="default"><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy></busconfig>`

// Directory is an OpenLDAP server for dc=test, and an SSSD that uses it. They run in their own namespaces.
type Directory struct {
	// Bin holds a getent and an sssctl that use this SSSD. Only root can run them.
	Bin string
}

// LDAPUser returns the LDIF entry of a user.
func LDAPUser(name string, uid, gid int) string {
	return fmt.Sprintf("dn: uid=%s,dc=test\nobjectClass: account\nobjectClass: posixAccount\nuid: %[1]s\ncn: %[1]s\nuidNumber: %d\ngidNumber: %d\nhomeDirectory: /home/%[1]s\n\n", name, uid, gid)
}

// LDAPGroup returns the LDIF entry of a group.
func LDAPGroup(name string, gid int, members ...string) string {
	text := fmt.Sprintf("dn: cn=%s,dc=test\nobjectClass: posixGroup\ncn: %[1]s\ngidNumber: %d\n", name, gid)
	for _, member := range members {
		text += "memberUid: " + member + "\n"
	}
	return text + "\n"
}

// StartDirectory starts servers with the given LDIF entries. localGroups is the content of their /etc/group. They run
// until the test ends, and need root.
func StartDirectory(t Owner, localGroups string, entries ...string) *Directory {
	t.Helper()
	needs(t, "SSSD")
	root, err := filepath.EvalSymlinks(installedPath(t, "build/sssd"))
	dir := t.TempDir()
	for _, name := range []string{"bin", "db", "etc/sssd", "usr/lib/x86_64-linux-gnu"} {
		err = errors.Join(err, os.MkdirAll(filepath.Join(dir, name), 0o755))
	}
	for name, text := range map[string]string{
		"etc/nsswitch.conf": "passwd: files sss\ngroup: files sss\nhosts: files\n", "etc/sssd/sssd.conf": sssdConfig,
		"etc/passwd": "root:x:0:0::/root:/bin/sh\n", "etc/group": "root:x:0:\n" + localGroups,
		"slapd.conf": fmt.Sprintf(slapdConfig, root, dir), "bus.conf": busConfig,
		"entries.ldif": "dn: dc=test\nobjectClass: domain\ndc: test\n\n" + strings.Join(entries, ""),
	} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	enter := fmt.Sprintf("#!/bin/sh\nexec nsenter --target %d --mount --net --pid=/proc/%[1]d/ns/pid_for_children ", startSSSD(t, dir, root))
	d := &Directory{Bin: filepath.Join(dir, "bin")}
	for name, program := range map[string]string{"getent": "/usr/bin/getent", "sssctl": "/usr/sbin/sssctl", "shell": "/bin/bash"} {
		if err := os.WriteFile(filepath.Join(d.Bin, name), []byte(enter+program+` "$@"`+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

// startSSSD runs sssd.sh, and returns a process in its namespaces.
func startSSSD(t Owner, dir, root string) (pid int) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	defer time.AfterFunc(5*time.Minute, cancel).Stop()
	daemons, log := exec.CommandContext(ctx, "unshare", "--mount", "--net", "--pid", "--mount-proc", "--kill-child", "bash", "-c", sssdScript, "sssd.sh", root), &logTail{}
	daemons.Dir, daemons.Env, daemons.Stderr = dir, []string{"PATH=/usr/sbin:/usr/bin"}, log
	daemons.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := daemons.StdoutPipe()
	if err == nil {
		err = daemons.Start()
	}
	if err != nil {
		cancel()
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		if err := daemons.Wait(); t.Failed() {
			t.Logf("SSSD exited: %v\n%s", err, log)
		}
	})
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		t.Fatalf("SSSD failed to start: %q, %v", line, err)
	}
	return daemons.Process.Pid
}

func (d *Directory) run(t Owner, script, input string) {
	t.Helper()
	cmd := exec.Command(filepath.Join(d.Bin, "shell"), "-ec", script)
	cmd.Env, cmd.Stdin = []string{"PATH=/usr/sbin:/usr/bin"}, strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// Change applies LDIF, and expires SSSD's cache. An entry without a changetype is added.
func (d *Directory) Change(t Owner, ldif string) {
	t.Helper()
	d.run(t, "ldapmodify -a -x -H ldap://127.0.0.1 -D cn=admin,dc=test -w secret && sss_cache --everything", ldif)
}

// StopLDAP kills the LDAP server, and waits until it has gone. SSSD keeps running.
func (d *Directory) StopLDAP(t Owner) {
	t.Helper()
	d.run(t, "kill -KILL $(cat /run/slapd.pid); while (exec 3<>/dev/tcp/127.0.0.1/389) 2>/dev/null; do sleep 0.1; done; sss_cache --everything", "")
}
