package pack

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/system"
	"github.com/runink/runink/tools/testenv"
)

func shell(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v (make setup installs the tools)\n%s", script, err, out)
	}
	return string(out)
}

func packSource(t *testing.T, location string) (*Packed, string, error) {
	t.Helper()
	s, err := Open(t.Context(), location, t.TempDir())
	if err != nil {
		return nil, "", err
	}
	defer s.Close()
	p, err := s.Pack(t.Context())
	return p, s.Digest, err
}

// makeRootScript creates a root file system of more than 128 blocks, so that its hash tree has two levels.
const makeRootScript = `mkdir -p root/{etc/runink,etc/keys,usr/bin,home/ada,dev,opt/licensed}; cd root; ln -s usr/bin bin
	head -c 700000 /dev/urandom >usr/bin/sh; touch -d 2020-01-02 usr/bin/sh; echo "1.2.3.4 old" >etc/hosts
	touch etc/shadow 'etc/a [secret]*' 'etc/a s' etc/keys/munge etc/runink/prolog opt/licensed/solver home/ada/notes; mkfifo etc/pipe
	chmod -R a+rX .; chmod 600 etc/shadow 'etc/a [secret]*'; chmod 700 etc/keys etc/runink/prolog
	chgrp -R 3000 opt/licensed; chmod -R o= opt/licensed; cd ..
	tar -cC root . | gzip >root.tar.gz
	skopeo --insecure-policy copy --quiet tarball:root.tar.gz oci:layout`

func TestSources(t *testing.T) {
	testenv.Needs(t, testenv.Root)
	dir := t.TempDir()
	shell(t, dir, makeRootScript)
	common := []string{
		"bin", "dev", "etc", "etc/a s", "etc/group", "etc/hosts", "etc/passwd", "etc/profile", "etc/resolv.conf", "etc/runink", "etc/runink/prolog", "opt",
		"proc", "run", "sys", "tmp", "usr", "usr/bin", "usr/bin/sh",
	}
	// All files from an archive become owned by root, so files that only a group could read are omitted.
	for source, extraFiles := range map[string][]string{"root": {"opt/licensed", "opt/licensed/solver"}, "root.tar.gz": nil, "layout": nil} {
		p, digest, err := packSource(t, filepath.Join(dir, source))
		if err != nil {
			t.Fatalf("pack %s: %v", source, err)
		}
		got := strings.Split(strings.TrimSpace(shell(t, dir, "unsquashfs -l -d '' "+p.File+" | cut -c2-")), "\n")
		slices.Sort(got)
		if !slices.Equal(got, slices.Sorted(slices.Values(slices.Concat(common, extraFiles)))) {
			t.Errorf("%s: unexpected file list %q", source, got)
		}
		if !p.Hooks || !slices.Contains(p.OmittedPaths, "etc/shadow") {
			t.Errorf("%s: Pack() = %+v, want Hooks set and etc/shadow left out", source, p)
		}
		if line := shell(t, dir, "unsquashfs -lls "+p.File+" usr/bin/sh | tail -1"); !strings.Contains(line, " 700000 2020-01-02 ") {
			t.Errorf("%s did not preserve the size or mtime: %s", source, line)
		}
		verify := fmt.Sprintf("/sbin/veritysetup verify --no-superblock --salt - --data-blocks %d --hash-offset %d %s %[3]s %s", p.Blocks, p.Blocks*system.BlockSize, p.File, p.RootHash)
		shell(t, dir, verify+"; printf 'damage' | dd of="+p.File+" bs=1 seek=300000 conv=notrunc; ! "+verify)
		if _, secondDigest, err := packSource(t, filepath.Join(dir, source)); err != nil || secondDigest != digest {
			t.Errorf("the digest of %s is not stable: %s, %s, %v", source, digest, secondDigest, err)
		}
	}
	_, before, _ := packSource(t, dir+"/root")
	shell(t, dir, "echo >>root/etc/hosts")
	if _, after, err := packSource(t, dir+"/root"); err != nil || after == before {
		t.Errorf("the digest did not change with the directory: %v", err)
	}
}

func TestBadSources(t *testing.T) {
	testenv.Needs(t, testenv.Root)
	dir := t.TempDir()
	shell(t, dir, makeRootScript+"; head -c 5000 root.tar.gz >cut.tar.gz; mkdir empty; echo text >text; for f in layout/blobs/*/*; do echo >>$f; done")
	for source, want := range map[string]string{
		"absent": "no such file", "cut.tar.gz": "unexpected EOF", "empty": "no /bin/sh", "text": "not a complete tar file", "layout": "does not match its digest",
	} {
		_, _, err := packSource(t, filepath.Join(dir, source))
		if !strings.Contains(fmt.Sprint(err), want) || !errors.Is(err, errs.Invalid) && !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: got %v, want %q", source, err, want)
		}
	}
}

func TestSurveyFindsSlurmInterfaces(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	dir := t.TempDir()
	shell(t, dir, "umask 022; mkdir bin etc lib; touch bin/sh etc/plugstack.conf lib/libslurm.so.38 lib/libslurm38.txt; ln -s other lib/libdrmaa.so")
	const want = "map[DRMAA:lib/libdrmaa.so SPANK:etc/plugstack.conf libslurm:lib/libslurm.so.38]"
	if inv, err := survey(dir, false); err != nil || fmt.Sprint(inv.unsupported) != want {
		t.Errorf("survey() = %+v, %v; want %s", inv, err, want)
	}
}
