package devnode

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

// markup would add an element and trigger a request if a page failed to escape it.
const markup = "<img src=x>"

// The end-of-line anchor in the pattern prevents the engine from using its fast matcher.
const searchPipeline = `Feature: A run that takes its time
  Scenario: Look for a word
    @source("file://reviews.csv", name="reviews")
    Given reviews
    @step("filter", name="search", where="text + text + text matches '(a|b|ab)*(a|b|ba)*c(?m:$)' or 1 % (n % 1000) < 2")
    When each is searched
    @sink("file://out/found.csv", name="found")
    Then those that match are stored
    @dlq("file://out/rejected.jsonl", name="rejected")
`

// packingPipeline fails with its default parameter.
const packingPipeline = `Feature: Packing
  @param("box_size", type=int, default=0)
  Scenario: Count the items that fill no box
    @source("file://orders.csv", name="orders", on_error=skip)
    Given orders
    @step("derive", name="pack", loose="items % ${box_size}", on_error=fail)
    When they are packed
    @sink("file://out/packed.tsv.gz", name="packed")
    Then they are stored
`

// formatsPipeline writes the same rows to each kind of output.
const formatsPipeline = `@source("file://orders.csv", name="orders", on_error=skip)

@sink("file://out/a.parquet", name="parquet", from="orders")

@sink("file://out/a.avro", name="avro", from="orders")

@sink("file://out/a.arrow", name="arrow", from="orders")

@sink("file://out/text/{id}.csv", name="texts", from="orders", on_error=fail)

@sink("file://out/binary/{id}.parquet", name="binaries", from="orders", on_error=fail)
`

// pipelines writes the files for the browser tests. It returns a function that submits one pipeline and returns the
// run ID.
func (d *devProcess) pipelines() func(file string) string {
	d.t.Helper()
	dir := d.t.TempDir()
	// The filter takes several seconds for these rows, during which the page shows the counts increasing. The texts
	// differ and contain the pattern's literal, so that the engine must run the matcher on each.
	var reviews strings.Builder
	reviews.WriteString("n,text\n")
	for i := range 400_000 {
		fmt.Fprintf(&reviews, "%d,c%[1]d%s\n", i, strings.Repeat("ab", 40))
	}
	for name, text := range map[string]string{
		"reviews.csv": reviews.String(), "reviews.dsl": searchPipeline, "packing.dsl": packingPipeline, "formats.dsl": formatsPipeline,
		"orders.csv": "id,product,items\n1,Green tea,17\n2," + markup + ",8\n3,Espresso cups,120\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			d.t.Fatal(err)
		}
	}
	return func(file string) string {
		d.t.Helper()
		return regexp.MustCompile(`[0-9a-z]{16}`).FindString(d.runCLI("run", filepath.Join(dir, file), "--herd", "dev"))
	}
}

const runState = ".title .state"

// A data engineer logs in, watches a run to completion, and fixes a failed run, using only the keyboard.
//
//test:covers controlplane/apiserver/ui/static
func TestWebPageInABrowser(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	d := start(t, nil)
	d.waitFor(upMessage)
	submit, page := d.pipelines(), "https://"+d.address()+"/ui/"
	b := servers.Browse(t, d.ctx)
	b.Open(page)
	b.CheckLayout("login")
	b.Enter("#key", regexp.MustCompile(`rk_\S+`).FindString(d.runCLI("apikey", "create", "--herd", "dev", "--role", "runner")))
	b.WaitForText("#runs", "no runs yet")

	slow := submit("reviews.dsl")
	b.Open(page + "runs/" + slow)
	const rows = `Number(document.querySelector('#rows td.number')?.innerText.replace(/\D/g, ''))`
	b.Wait("(window.first = " + rows + ") > 0")
	b.Wait(rows + " > window.first")
	b.CheckLayout("running")
	b.TabTo(".actions a")
	d.runCLI("watch", slow) // on a busy machine, the run takes longer than the browser's timeout
	b.WaitForText(runState, "succeeded")
	if !b.Is("document.activeElement.matches('.actions a')") {
		t.Error("a page update moved the focus")
	}
	if !b.Is(`/search\s+[\d.]+ m?s/.test(document.querySelector('#usage').innerText)`) {
		t.Error("the page does not show the filter's duration")
	}
	if out := d.runCLI("ps", slow); !regexp.MustCompile(`SPILLED\n(.*\n)*search +400000 +[\d.]+ m?s `).MatchString(out) {
		t.Errorf("runink ps does not show the filter's duration:\n%s", out)
	}
	b.CheckLayout("succeeded")
	b.Enter("#outputs a[href$=rejected]", "")
	b.WaitForText(".sample", "search")
	b.CheckLayout("rejected")

	failed := submit("packing.dsl")
	b.Do(chromedp.KeyEvent("/" + kb.Backspace)) // chromedp types the character even though the page has handled the key
	b.Wait("document.activeElement.id === 'search'")
	b.Enter("#search", failed)
	b.WaitForText("#reason", "Why it failed")
	b.WaitForText("#reason", "zero")
	b.CheckLayout("failed")
	b.Enter("a[href$='/logs']", "")
	b.Enter(".filter [name=q]", "ZERO")
	b.WaitForText("#log mark", "zero")
	b.CheckLayout("logs")
	if out := d.runCLI("logs", failed, "--search", "Z.RO", "--regexp"); !strings.Contains(out, "zero") {
		t.Errorf("runink logs printed %q, want a line containing \"zero\"", out)
	}
	b.Open(page + "runs/" + failed)
	b.Enter("a[href$='/again']", "")
	b.CheckLayout("again")
	b.Enter("[name='param.box_size']", "6")
	b.WaitForText(runState, "succeeded")

	b.Enter("#outputs a", "")
	b.WaitForText(".sample", "2\t"+markup+"\t8\t2")
	b.CheckLayout("output")
	b.Enter(".sample a[href*='column=loose']", "")
	b.WaitForText("#up", "items of file://orders.csv")
	b.CheckLayout("column")
	b.Enter("#up a[href*='column=items']", "")
	b.WaitForText("#down", "loose of file://out/packed.tsv.gz")
	if out := d.runCLI("lineage", "dev/file://out/packed.tsv.gz", "--column", "loose"); !strings.Contains(out, "orders.csv, column items") || strings.Contains(out, "product") {
		t.Errorf("runink lineage output should list the column items and not product:\n%s", out)
	}
	b.Enter("#down a[href*='/runs/']", "")
	b.Enter("a[href$='/lineage']", "")
	b.WaitForText(".tree", "step pack")
	b.CheckLayout("lineage")
	b.Enter("#search", "pack")
	b.WaitForText("#runs", failed)
	b.WaitForText("#datasets", "packed.tsv.gz")
	b.CheckLayout("search")
	formats := page + "runs/" + submit("formats.dsl")
	b.Open(formats)
	b.WaitForText(runState, "succeeded")
	for _, sink := range []string{"parquet", "avro", "arrow", "texts", "binaries"} {
		b.Open(formats + "/outputs/" + sink)
		b.WaitForText(".sample", "Green tea\t17")
	}
	b.Enter("a[href='/ui/datasets']", "")
	b.WaitForText("table", "reviews.csv")
	b.CheckLayout("datasets")
	b.Open(page)
	b.Enter("a[href$='sort=state']", "")
	b.WaitForText("#runs tbody tr", failed)
	b.CheckLayout("runs")
	b.TabTo("[name=owner]")
	b.Do(chromedp.KeyEvent(" "))
	b.Enter(".filter button", "")
	b.Wait("document.querySelectorAll('#runs tbody tr').length === 1")
	b.CheckNoErrors(page)

	b.Open(page + "runs/none")
	b.WaitForText("h1", "Not found")
	b.CheckLayout("missing")
	b.Open(page + "events")
	d.interrupt()
	b.WaitForText("#connection", "connection is lost")
	b.CheckLayout("lost")
	if err := d.wait(); err != nil {
		t.Errorf("runink dev exited with %v", err)
	}
}

// An operator opens the URL that `runink dev` prints, finds out why runs are waiting, cancels one run, and unblocks
// the other.
//
//test:covers controlplane/apiserver/ui/static
func TestPagesOfOperatorsInABrowser(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	d := start(t, nil)
	d.waitFor(upMessage)
	submit := d.pipelines()
	openURL := d.waitFor(`(http://127\.0\.0\.1:\d+/)\?open=\S+`)
	page := openURL[1] + "ui/"
	firstWindow := servers.Browse(t, d.ctx)
	firstWindow.Open(page)
	firstWindow.WaitForText("body", "Open the full address")
	firstWindow.Do(chromedp.Navigate(openURL[0]), chromedp.WaitVisible(chromedp.ID("runs")))
	firstWindow.WaitForText("header", "operator")

	b := firstWindow.NewWindow()
	b.Open(page + "nodes")
	node := b.Text("tbody th")
	d.runCLI("herd", "put", "shop", "--cpu", "8", "--memory", "16Gi")
	d.runCLI("node", "drain", node, "--reason", "new disk "+markup)
	id, spare := submit("packing.dsl"), submit("packing.dsl")
	for _, view := range []struct{ name, want string }{
		{"nodes", "new disk " + markup}, {"herds", "0 of 8"}, {"control", "responding"}, {"certificates", "Cluster root"}, {"events", id}, {"audit", "runs.submit"}, {"queue", id},
	} {
		b.Enter("nav a[href='/ui/"+view.name+"']", "")
		b.WaitForText("main", view.want)
		b.CheckLayout("operator-" + view.name)
	}
	b.Enter("#run-"+spare+" a", "")
	b.TabTo(".confirm summary")
	b.Do(chromedp.KeyEvent("\r" + kb.Escape))
	b.Wait("!document.querySelector('.confirm').open")
	b.Do(chromedp.KeyEvent("\r"))
	b.CheckLayout("cancel")
	b.Enter(".confirm button", "")
	b.WaitForText(runState, "cancelled")

	b.Open(page + "runs/" + id)
	b.WaitForText("#reason", "runink node resume")
	b.WaitForText("#missing", node)
	b.CheckLayout("waiting")
	d.runCLI("node", "resume", node)
	b.WaitForText("#reason", "zero")
	b.WaitForText(runState, "failed")
	b.Enter("a[href$='/again']", "")
	b.Enter("[name='param.box_size']", "6")
	b.WaitForText(runState, "succeeded")
	firstWindow.WaitForText("#runs", "succeeded")
	b.CheckNoErrors(page)
	d.interrupt()
	if err := d.wait(); err != nil {
		t.Errorf("runink dev exited with %v", err)
	}
}
