package main

import (
	"bytes"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

//test:covers controlplane/services/backups internal/backupstore cmd/runink/admin/backup
func TestRecoveryFromAutomaticBackups(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Run("directory", func(t *testing.T) {
		dir := t.TempDir()
		recoverFromStore(t, dir, dir, "")
	})
	t.Run("S3", func(t *testing.T) {
		s3 := servers.StartS3(t)
		s3.Bucket(t, "backups")
		key := filepath.Join(t.TempDir(), "s3.key")
		if err := os.WriteFile(key, []byte(s3.Key+":"+s3.Secret+"\r\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		endpoint := s3.Proxy(t, "127.0.0.1", func(http.ResponseWriter, *http.Request) bool { return false })
		recoverFromStore(t, "s3://backups/prod", s3.File("s3://backups/prod"), " --endpoint "+endpoint+" --credentials "+key)
	})
}

// recoverFromStore follows docs/operate/automatic-backups.md. dir holds the store's files.
func recoverFromStore(t *testing.T, store, dir, flags string) {
	t.Setenv(clientconfig.EnvConfig, filepath.Join(t.TempDir(), "config", "config.json"))
	for _, name := range []string{envContext, envAddress, clientconfig.EnvAPIKey} {
		t.Setenv(name, "")
	}
	run := func(line, pattern string) string {
		t.Helper()
		out := mustCLI(t, "", strings.Fields(line)...)
		if !regexp.MustCompile(pattern).MatchString(out) {
			t.Fatalf("runink %s does not print %s:\n%s", line, pattern, out)
		}
		return regexp.MustCompile(pattern).FindString(out)
	}
	cfg, err := nodecfg.Parse(run("cluster init prod", `runink\.cluster=.*`))
	if err != nil {
		t.Fatal(err)
	}
	boot := func() (_ *inprocess.Node, command string) {
		c := inprocess.New(t)
		n := c.NewNode("n1", nil, "")
		n.Config = cfg
		c.StartNode(n)
		fingerprint, err := n.Fingerprint()
		if err != nil {
			t.Fatal(err)
		}
		return n, "cluster bootstrap --address " + n.Addr + " --fingerprint " + fingerprint
	}
	first, bootstrap := boot()
	key := run(bootstrap, `rkek_\S+`)
	run("doctor --for cluster", `backups +warning`)
	run("herd put analytics", "")
	run("cluster backups set "+t.TempDir(), `00000001-`)
	run("cluster backups set "+store+flags, `00000001-`)
	run("forget --herd analytics --dry-run ada@example.com", "automatic backups: the existing ones keep.*until an operator deletes them")
	work := t.TempDir()
	writeBadFiles(t, work)
	id := run("run --herd analytics "+filepath.Join(work, "count.dsl"), `(?m)^\w{16}$`)
	saved := run("cluster backups now", `\S+/00000002-\S+`)
	run("doctor --for cluster", `backups +ok`)
	first.Stop(t)
	checkNoFileContains(t, dir, key)
	checkNoFileContains(t, dir, "plan.json") // in the bundle
	checkNoFileContains(t, dir, id)          // in the state
	run("cluster snapshot inspect "+store+flags, `runs +1, 1 active`)

	second, bootstrap := boot()
	run(bootstrap+" --recovery-key "+key+" --from "+store+flags, "(?s)Recovered cluster prod.*Repeat every `runink forget`")
	run("ps "+id, id)
	run("cluster backups now", ` 2 +0 +\S+ +\S+\.barn\n$`)
	if _, err := cli(t, "", strings.Fields("cluster restore --yes "+store+flags)...); !errors.Is(err, errs.Invalid) || !strings.Contains(errs.HintOf(err), path.Base(saved)) {
		t.Errorf("a store with two folders: got %v (%s), want a list of them", err, errs.HintOf(err))
	}

	// Without automatic backups, the command alone has to bring the artifacts back.
	run("cluster backups set off", "are off")
	removeBlobs(t, second)
	run("cluster restore --yes "+saved+flags, "Restored 2 artifacts")
	run("cluster backups", "are off")
}

func removeBlobs(t *testing.T, n *inprocess.Node) {
	files, err := filepath.Glob(filepath.Join(n.Dir, "blobs/blobs/*/*"))
	for _, file := range files {
		err = errors.Join(err, os.Remove(file))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func checkNoFileContains(t *testing.T, dir, secret string) {
	err := filepath.WalkDir(dir, func(file string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		data, err := os.ReadFile(file)
		if bytes.Contains(data, []byte(secret)) {
			t.Errorf("%s contains the secret", file)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
