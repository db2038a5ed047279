package execstep_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/servers"
)

const withPackages = ` @requires(system="python", packages="build/site-packages")`

func TestPackagesOfAStep(t *testing.T) {
	usePython(t)
	f := newFolder(t)
	f.writeStep("import greeting; return [greeting.ANSWER] * len(rows)")
	servers.InstallWheel(t, filepath.Join(f.dir, "build/site-packages"), "ANSWER = 42")
	f.expect(pipelineOf(pythonStep("")), "No module named 'greeting'")
	f.expect(pipelineOf(pythonStep("")+withPackages), "1,42\n2,42\n3,42\n")
}

func TestDigestOfPackagesDependsOnTheirContent(t *testing.T) {
	f := newFolder(t)
	f.writeStep("pass")
	const module = "build/site-packages/a.py"
	f.write("build/site-packages/a-1.dist-info/METADATA", "Name: a")
	f.write(module, "x = 1")
	compiled := func() (p *plan.Plan, digest string) {
		r, err := f.compile(pipelineOf(pythonStep("") + withPackages))
		f.must(err)
		return r.Plans[0], r.Plans[0].Find("f").Packages().Digest
	}
	first, firstDigest := compiled()
	if len(first.StepFiles()) != 2 {
		t.Errorf("the plan has the files %v, want only the two scripts", first.StepFiles())
	}
	for _, c := range []struct {
		name    string
		change  func()
		differs bool
	}{
		{"another time", func() { f.must(os.Chtimes(filepath.Join(f.dir, module), time.Time{}, time.Unix(1, 0))) }, false},
		{"another mode", func() { f.must(os.Chmod(filepath.Join(f.dir, module), 0o600)) }, false},
		{"bytecode with a time", func() { f.write("build/site-packages/__pycache__/a.pyc", "magc\x00\x00\x00\x00") }, false},
		{"bytecode with a hash", func() { f.write("build/site-packages/__pycache__/a.pyc", "magc\x03\x00\x00\x00") }, true},
		{"another content", func() { f.write(module, "x = 2") }, true},
	} {
		c.change()
		p, digest := compiled()
		if (digest != firstDigest) != c.differs || (p.CodeDigest != first.CodeDigest) != c.differs {
			t.Errorf("%s: the digests are %s and %s; should they differ: %t", c.name, digest, p.CodeDigest, c.differs)
		}
		first, firstDigest = p, digest
	}
}

func TestWrongPackages(t *testing.T) {
	f := newFolder(t)
	f.writeStep("pass")
	f.write("loop/a-1.dist-info/METADATA", "")
	f.must(os.Symlink("self", filepath.Join(f.dir, "loop/self")))
	for dir, want := range map[string]string{
		"absent": "pip install --target absent", ".": "no installed package", "/usr/lib": "must be a relative path", "loop": "too many levels of symbolic links",
	} {
		f.expect(pipelineOf(pythonStep("")+fmt.Sprintf(" @requires(packages=%q)", dir)), "test.dsl:3:", want)
	}
	f.expect(pipelineOf(`@step("filter", where="n > 1") @requires(packages="loop")`), "packages= applies only to Python steps")
}

func TestEgress(t *testing.T) {
	usePython(t)
	echo := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.URL.Path[1:], 0) })
	plain, secure, undeclared := httptest.NewServer(echo), httptest.NewTLSServer(echo), httptest.NewServer(echo)
	defer plain.Close()
	defer secure.Close()
	defer undeclared.Close()
	t.Setenv("no_proxy", "127.0.0.1")
	f := newFolder(t)
	address := strings.TrimPrefix(plain.URL, "http://")
	f.writeStep(fmt.Sprintf(`import json, ssl, http.client, urllib.request
    def get(n):
        if n == 3:
            direct = http.client.HTTPConnection("127.0.0.1", json.loads(os.environ["RUNINK_FORWARDS"])[%q])
            direct.request("GET", "/3")
            return direct.getresponse()
        url = {1: %q, 2: %q, 4: %q}[n]
        return urllib.request.urlopen(f"{url}/{n}", context=ssl._create_unverified_context())
    return [int(get(n).read()) for n in rows["n"].to_pylist()]`, address, plain.URL, secure.URL, undeclared.URL))
	f.write("in.csv", "n\n1\n2\n3\n4\n")
	f.expect(pipelineOf(pythonStep("")+fmt.Sprintf(" @egress(%q) @egress(%q)", address, secure.Listener.Addr())), "n,x\n1,10\n2,20\n3,30\n{", "HTTP Error 403")
}
