//go:build cluster

package processes

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/tools/e2e/shop"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// releasedLanguages maps the suffix of a stored table or bundle to the language in which the release compiles it.
var releasedLanguages = map[string]string{"old": "0.4", "new": "0.5"}

// The names of the tables end in the language's suffix.
const (
	loadPipeline = `@herd("shop")
Scenario: Load

  @source("file://orders.jsonl", name="orders", on_error=fail)

  @sink("table://orders_%s", mode=append, on_error=fail)
`
	totalsPipeline = `@herd("shop") @schedule(on=[orders_%[1]s])
Scenario: Totals

  @step("sql", on_error=fail)
    """
    SELECT count(*) AS orders, sum(nullif(amount, 0)) AS total FROM orders_%[1]s WHERE upper(shop) LIKE 'S%%'
    """

  @sink("table://totals_%[1]s", on_error=fail)
`
	// The steps have different needs, so they are in different slices.
	slicesPipeline = `@herd("shop")
Scenario: Paid orders by shop

  @source("file://orders.jsonl", name="orders", on_error=fail)

  @step("filter", where="amount > 0", on_error=fail) @requires(memory="96Mi")

  @step("aggregate", key=["shop"], orders="count()", name="shops", on_error=fail) @requires(memory="128Mi")

  @sink("file://shops.jsonl", name="shops_out", on_error=fail)
`
)

// writePipeline returns the path of a new file next to the user's orders.
func writePipeline(t *testing.T, u *shop.User, name, text string) string {
	t.Helper()
	file := filepath.Join(u.Dir, name+".dsl")
	noError(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

// storeTables gives each language a table, a schedule that follows it, and a bundle with several slices below dir.
func storeTables(t *testing.T, u *shop.User, dir string) {
	t.Helper()
	noError(t, os.Mkdir(filepath.Join(dir, released.Bundles), 0o700))
	for suffix, language := range releasedLanguages {
		write := func(name, pipeline string) string {
			return writePipeline(t, u, name+"-"+suffix, fmt.Sprintf("@language(%q) ", language)+pipeline)
		}
		u.MustExec("run", write("load", fmt.Sprintf(loadPipeline, suffix)), "--wait")
		u.MustExec("schedule", "add", write("totals", fmt.Sprintf(totalsPipeline, suffix)))
		awaitTotals(t, u, suffix, 1)
		u.MustExec("build", write("slices", slicesPipeline), "--out", filepath.Join(dir, released.Bundles, suffix+".bundle"))
	}
}

// checkStoredTables appends to the tables that storeTables made, which makes their schedules run the stored bundles.
func checkStoredTables(t *testing.T, u *shop.User) {
	t.Helper()
	for suffix := range releasedLanguages {
		awaitTotals(t, u, suffix, 1)
		u.MustExec("run", writePipeline(t, u, "load-"+suffix, fmt.Sprintf(loadPipeline, suffix)), "--wait")
		awaitTotals(t, u, suffix, 2)
	}
}

func awaitTotals(t *testing.T, u *shop.User, suffix string, loads int) {
	t.Helper()
	want := regexp.MustCompile(fmt.Sprintf(`\b%d\b.*\b%d\b`, loads*3000, loads*13500))
	wait.For(t.Context(), t, "the schedule's totals", func() error {
		out, err := u.CLI.Run(t.Context(), "show", "table://totals_"+suffix, "--herd", "shop")
		if err == nil && !want.MatchString(out) {
			err = fmt.Errorf("want %s in\n%s", want, out)
		}
		return err
	})
}

// A current node bootstraps from the backup of each release that has tables. The tables accept rows, and their
// schedules and the release's bundles run.
//
//test:covers controlplane internal/plan internal/data internal/migrate pipeline/runtime tools/released
func TestTablesOfReleases(t *testing.T) {
	if archive := os.Getenv(released.EnvArchive); archive != "" {
		writeTablesArchive(t, archive)
		return
	}
	for _, commit := range released.SinceTables() {
		t.Run(commit, func(t *testing.T) {
			c := startOneNode(t, "", t.TempDir())
			u := shop.NewWithoutBundle(t, c.CLI, "../shop/orders")
			bootstrapFromArchive(t, c, released.UnpackTables(t, commit))
			checkStoredTables(t, u)
			bundles := filepath.Join(released.Unpack(t, commit, released.Bundles), released.Bundles)
			for suffix := range releasedLanguages {
				u.Bundle = filepath.Join(bundles, suffix+".bundle")
				id, err := u.Run(t.Context())
				noError(t, err)
				noError(t, u.CheckOutput(t.Context(), id))
			}
		})
	}
}

func startOneNode(t *testing.T, commit, dir string) *namespaces.Cluster {
	t.Helper()
	program, err := Build(t.Context(), commit, false)
	noError(t, err)
	return testcluster.Start(t, namespaces.New, namespaces.Config{Dir: dir, Program: program, Nodes: 1})
}

// bootstrapFromArchive replaces the cluster and its operator with those in dir.
func bootstrapFromArchive(t *testing.T, c *namespaces.Cluster, dir string) {
	t.Helper()
	c.CLI.Config = filepath.Join(dir, released.OperatorConfig)
	pins, n := readClientConfig(t, c.CLI.Config).Contexts["test"], c.Nodes[0]
	noError(t, n.Shutdown(), n.NewDisk())
	n.Config.CA, n.Config.Operator = pins.CA, pins.Operator
	renewOperator(t, c.CLI.Config)
	_, err := c.Bootstrap(t.Context(), n, "--from", filepath.Join(dir, released.FullBackup), "--recovery-key", "@"+filepath.Join(dir, released.RecoveryKey))
	noError(t, err)
	noError(t, c.Ready(t.Context()))
}

// renewOperator replaces a stored certificate, which lasts only two years. `runink operator renew` needs a cluster.
func renewOperator(t *testing.T, configFile string) {
	t.Helper()
	config := readClientConfig(t, configFile)
	config.Path = configFile
	root, rootErr := config.Root("test")
	key, err := pki.LoadKey(config.File("test", "operator.key"))
	noError(t, rootErr, err)
	cert, err := root.IssueOperator("operator", key.Public(), time.Now())
	noError(t, err)
	noError(t, pki.SaveCerts(config.File("test", "operator.crt"), cert, root.Cert()))
}

func writeTablesArchive(t *testing.T, archive string) {
	dir := t.TempDir()
	c := startOneNode(t, released.Newest(), dir)
	u := shop.NewWithoutBundle(t, c.CLI, "../shop/orders")
	storeTables(t, u, t.TempDir())
	u.MustExec("cluster", "snapshot", filepath.Join(dir, released.FullBackup), "--with-artifacts")
	noError(t, os.WriteFile(filepath.Join(dir, released.RecoveryKey), []byte(c.RecoveryKey), 0o600))
	noError(t, released.Pack(t.Context(), archive, dir, released.TablesFiles()...))
}
