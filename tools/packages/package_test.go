//go:build cluster

package packages

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/buildinfo"
	"github.com/runink/runink/tools/e2e/systemd"
)

// build builds the packages in a clone and returns the paths of the .deb, the .rpm and the .tar.gz.
func build(t *testing.T, clone string) (deb, rpm, archive string) {
	t.Helper()
	run(t, clone, []string{"GOFLAGS="}, "make", "package")
	found, err := filepath.Glob(filepath.Join(clone, "build", "package", "*"))
	if err != nil || len(found) != 3 || !strings.HasSuffix(found[0], ".rpm") || !strings.HasSuffix(found[1], ".tar.gz") || !strings.HasSuffix(found[2], ".deb") {
		t.Fatalf("make package wrote %v (error: %v), want one .rpm, one .tar.gz and one .deb", found, err)
	}
	return found[2], found[0], found[1]
}

// checkRPM installs, verifies and erases the package with RPM, and compares its files with those of the .deb.
func checkRPM(t *testing.T, rpm, deb string) {
	const script = `dpkg-deb -x "$2" deb; mv deb/usr/share/zsh/{vendor-completions,site-functions}
		in_root() { rpm --root "$PWD/rpm" --dbpath /db "$@" 2>log || { cat log; false; }; } # Debian's rpm warns at each change.
		in_root --upgrade "$1"; in_root --verify runink; diff -r --no-dereference deb/usr rpm/usr
		rpm/usr/lib/runink/slurm/scontrol show hostlist n1,n2
		in_root --erase runink; find rpm/usr -name '*runink*'`
	if out := run(t, t.TempDir(), nil, "bash", "-euc", script, "bash", rpm, deb); !strings.HasSuffix(out, "n[1-2]\n") {
		t.Errorf("the commands printed:\n%s", out)
	}
}

// Two builds of one commit are byte-for-byte identical. On a minimal Debian system, either package is enough to run
// a pipeline of built-in steps.
//
//test:covers cmd connectors internal/buildinfo internal/node/release Makefile docs/start/install.md
func TestPackages(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("installing packages in a private Debian root requires root")
	}
	dir := t.TempDir()
	if out := run(t, dir, publish(t), "bash", "-euc", docCommands(t, "From source")[0]+"\nrunink version --client"); !strings.Contains(out, "program") {
		t.Errorf("unexpected version output:\n%s", out)
	}
	clone := filepath.Join(dir, "runink")
	run(t, clone, nil, "git", "tag", "--delete", version) // TestGoInstall covers a tagged commit
	const commitTime = "20260102030405"                   // set by publish
	untagged := buildinfo.Devel + "." + commitTime + "-" + run(t, clone, nil, "git", "rev-parse", "HEAD")[:12]
	deb, rpm, archive := build(t, clone)
	checkRPM(t, rpm, deb)
	debVersion := strings.TrimSpace(run(t, clone, nil, "dpkg-deb", "--field", deb, "Version"))
	if want := debianVersion(t, untagged); debVersion != want {
		t.Errorf("the .deb has version %s, want %s", debVersion, want)
	}
	first := map[string][]byte{}
	for _, file := range []string{deb, rpm, archive} {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		first[file] = b
	}
	build(t, clone)
	for file, firstContent := range first {
		if b, err := os.ReadFile(file); err != nil || !bytes.Equal(b, firstContent) {
			t.Errorf("the second build produced a different %s (%v)", filepath.Base(file), err)
		}
	}

	root := filepath.Join(dir, "debian")
	if err := os.Mkdir(root, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := systemd.Unpack(t.Context(), filepath.Join("..", "..", "build", "cache"), root); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(root, "root", "runink", "build"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(filepath.Dir(deb), filepath.Join(root, "root", "runink", "build", "package")); err != nil {
		t.Fatal(err)
	}
	// Mounts and processes disappear when the command exits. The command has no network and sees nothing of this
	// machine. It uses pivot_root because the kernel does not let a chrooted process create the namespaces that
	// `runink dev` needs.
	const enter = `ip link set lo up && mount --bind "$0" "$0" && mount -t proc proc "$0/proc" && cd "$0" && pivot_root . . && umount -l . &&
		exec env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LC_ALL=C bash -euo pipefail -c "cd; $1"`
	for _, method := range []struct{ heading, tree string }{{"Debian package", "/usr"}, {"Archive", "/usr/local"}} {
		t.Run(method.heading, func(t *testing.T) {
			inside := func(commands string) string {
				t.Helper()
				return run(t, root, nil, "unshare", "--mount", "--pid", "--fork", "--net", "sh", "-c", enter, root, `sudo() { "$@"; }; `+commands)
			}
			page := docCommands(t, method.heading)
			const findRuninkFiles = `find / -xdev -name "*runink*" -not -path "/root/*" -not -path "/proc/*"`
			before := inside("! type go runink; " + findRuninkFiles)
			inside("cd runink; " + page[0])
			inside("cd runink; " + page[0]) // an upgrade uses the same commands
			for _, c := range []struct{ commands, want string }{
				{"runink version --client", untagged},
				{"rm -f sales.dsl; printf 'shop;price\nA;1,5\nB;2,25\n' > sales.csv; " + docCommands(t, "Verify the installation")[0], "in herd dev: succeeded"},
				{"cat out/sales.jsonl", `"price":2.25`},
				{"cp -r " + method.tree + "/share/doc/runink/examples/flights .; runink run --local flights/states.dsl", "mean_delay"},
				{"! type sbatch && " + method.tree + "/lib/runink/slurm/scontrol show hostlist n1,n2", "n[1-2]"},
				{method.tree + "/lib/runink/runink-sql 'SELECT 700 + 77'", "777"},
				{"runink join --print-units", method.tree + "/lib/runink/runink-engine"},
				{". " + method.tree + "/share/bash-completion/completions/runink; complete -p runink", "runink"},
				{docCommands(t, "Completions")[0] + "; complete -p runink", "runink"},
				{"gzip -dc " + method.tree + "/share/man/man1/runink-run.1.gz", commitTime},
			} {
				if out := inside(c.commands); !strings.Contains(out, c.want) {
					t.Errorf("%s did not print %q:\n%s", c.commands, c.want, out)
				}
			}
			inside(page[1])
			if after := inside(findRuninkFiles); !strings.HasSuffix(before, after) {
				t.Errorf("uninstalling left\n%s", after)
			}
		})
	}
}
