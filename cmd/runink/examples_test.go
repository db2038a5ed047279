package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/tools/testenv"
)

// parsedOnly maps each example that TestHelpExamplesRun does not run to the reason. TestHelpExamplesParse still
// parses these examples.
var parsedOnly = map[string]string{
	"runink system put debian --from debian.tar":                "covered by TestSystemsOnHosts, which has its own root file system",
	"runink system put debian --from-host":                      "would archive gigabytes of this host; TestSystemsOnHosts archives a directory in the same way",
	"runink system delete debian":                               "no system has been uploaded",
	"runink user sync --groups analytics":                       "needs groups on this host; the tests of package getent provide their own",
	"runink user sync --groups staff,students --herd analytics": "as above",

	"runink show 1hkz3v0c8q2m4x7a/late":                                                                                             "no run has outputs without an agent; TestSpreadsheetsLocallyAndOnCluster shows an output",
	"runink artifact get 1hkz3v0c8q2m4x7a/late | head":                                                                              "no run has outputs without an agent; TestFlightsOnThreeNodes fetches them",
	"runink artifact get 1hkz3v0c8q2m4x7a/late -o late.jsonl":                                                                       "as above",
	"runink cluster bootstrap --node n1 --address 10.0.0.11 --fingerprint sha256:3f…":                                               "can run only once, and startRealCluster has run it",
	"runink cluster bootstrap --node n1 --address 10.0.0.11 --fingerprint sha256:3f… --from prod.barn --recovery-key @recovery.txt": "as above; see TestRecoverClusterFromBackup",
	"runink cluster snapshot /backup/prod.barn --with-artifacts --every 6h --keep 28":                                               "runs until interrupted; see TestSchedule",
	"runink operator accept bob.operator":                                                                                           "this user is already an operator; see TestRecoverClusterFromBackup",
	"runink cluster rotate root --finish":                                                                                           "the node was booted with the previous root CA; see TestRotateRoot",
	"runink cluster recover n1 --yes":                                                                                               "the cluster has a leader; see TestLostQuorumRunbook",
	"runink cluster rebuild n3":                                                                                                     "there is only one member",
	"runink cluster remove-member n3":                                                                                               "there is only one member",
	"runink cluster transfer-leadership n2":                                                                                         "there is only one member",
	"runink join --cluster prod --node n4 --role worker --join 10.0.0.11:7460 --ca sha256:…":                                        "would make this host a node",
	"runink cluster traces --to http://collector.example.com:4318":                                                                  "covered by TestRunTrace, with its own receiver",
	"runink cluster address https://runink.example.com:7460 --cert chain.pem --key key.pem":                                         "covered by TestClusterAddress and TestAddressWithFiles, with their own files",
	"runink cluster address https://runink.example.com --acme https://ca.example.com/directory --accept-terms":                      "covered by TestClusterAddress, with its own CA",
	"runink import-slurm --conf /etc/slurm/slurm.conf --dump cluster.cfg --dump qos.txt --dry-run":                                  "covered by TestWorkflowEngines, with its own files",
	"runink lineage endpoint analytics --to http://marquez.example.com:5000":                                                        "covered by TestEventsAreSentAfterAChangeOfLeader, with its own endpoint",

	"runink cluster backups set s3://backups/prod --region eu-central-1 --credentials s3.key": "covered by TestRecoveryFromAutomaticBackups",
	"runink cluster backups set /mnt/backups --every 1h --keep 48":                            "as above",
	"runink cluster backups now": "as above",

	"runink cluster diff cluster.yaml --prune":                            "exits with 8 if there are changes; see TestExportDiffApply",
	"runink cluster apply cluster.yaml":                                   "as above",
	"runink cluster apply cluster.yaml --prune --expect 4f1c09be77a2d310": "as above",
	"runink node drain 'n[3-4],gpu[01-08]' --reason cooling":              "there is only one node; see TestNodeCommandsTakeHostLists",

	"runink cluster store move s3://runink/prod --region eu-central-1 --credentials s3.key":                  "covered by TestOutputsBypassTheControlNodes, with its own store",
	"runink cluster store move s3://runink/prod --endpoint https://s3.example.com:9000 --credentials s3.key": "as above",

	"runink annotations store postgres://runink@db.example.com/meaning --password-stdin --ca db-ca.pem < password.txt": "covered by TestAnnotationsInPostgres, with its own database",

	"runink node bmc put n7 ipmi://runink@n7-bmc.example.com < password.txt": "covered by TestNodePower, with its own BMC",
	"runink node bmc delete n7":  "as above",
	"runink node power on n7":    "as above",
	"runink node power off n7":   "as above",
	"runink node power cycle n7": "as above",

	"runink image sign --keys site-keys runink.cluster=prod runink.role=worker runink.join=10.0.0.11:7460 runink.ca=sha256:…": "needs an image; see TestSecureBoot",
	"runink image verify build/signed --image build/metal":                                                                    "as above",

	"runink slurmrestd --listen :6820 --cert chain.pem --key key.pem": "runs until interrupted; see TestSlurmrestdUsesOnlyTheCallersToken",
	"runink sql --listen :5432 --cert chain.pem --key key.pem":        "runs until interrupted; see tools/e2e/sqlendpoint",

	"runink node reseal n1":                               "covered by TestReseal, with its own machine",
	"runink image revoke --keys site-keys old/runink.efi": "covered by TestRevokeAnImage, with its own image",

	"runink node allow signed/runink.efi signed/snponly.efi":           "covered by TestAttestedWorkerRecovers, with its own image",
	"runink node forbid old/runink.efi":                                "as above",
	"runink node unlock n1 --address 10.0.0.11 --fingerprint sha256:…": "as above",

	"runink extension build rdma --out rdma":                                       "covered by TestExtensionCommands, with its own recipe",
	"runink extension build nvidia --source NVIDIA-Linux --keys keys --out nvidia": "as above",
	"runink extension put rdma":                                                    "as above",
	"runink extension put nvidia --nodes-with gpu":                                 "as above",
	"runink extension delete rdma":                                                 "as above",
	"runink node dmesg n2":                                                         "not every host allows reading the kernel log",

	"runink stop --drain 1hkz3v0c8q2m4x7a":            "no run has a checkpoint without an agent; see TestStreamOnThreeNodes",
	"runink stream delete busy-lots --herd analytics": "as above",

	"runink run . --select trips+ --from 2026-03-02 --to 2026-03-08 --target dev": "needs a project; see TestTaxiProject",
	"runink plan . --target prod":                               "needs a project; see TestRandomProjects",
	"runink apply . --target prod":                              "as above",
	"runink apply . --target prod --expect 12 --allow-breaking": "as above",

	"runink table get orders":                                 "no run writes a table without an agent; see TestTablesBetweenPipelines",
	"runink table history orders":                             "as above",
	"runink table restore orders --version 1":                 "as above",
	"runink table put shop.large --view large.sql --herd dev": "as above",
	"runink table put raw.events --uri iceberg://s3://lake/events --secret lake/keys --herd dev": "as above",
	"runink table drop orders": "as above",

	"runink ui":                         "runs until interrupted; see TestPagesOfOperatorsInABrowser",
	"runink ui --listen 127.0.0.1:8080": "as above",
	"runink login":                      "waits for a browser; see TestLogin",
	"runink login --device":             "as above",
	"runink logout":                     "as above",
	"runink auth revoke 3kq7m2xa":       "as above",
	"runink auth provider set --issuer https://login.example.com --client runink":                                       "contacts the provider; see TestLogin",
	"runink auth provider set --issuer https://login.example.com --client runink --groups-claim roles --ca company.pem": "as above",
	"runink dev":                                                           "runs until interrupted; see TestDevStaysUntilInterrupted",
	"runink dev --keep ~/runink-dev":                                       "runs until interrupted; see TestDevKeep",
	"runink dev --once --outputs out sales.dsl":                            "needs the engine next to this binary; see TestFlagsOfBothReleases",
	"runink cluster rotate token-key --revoke":                             "needs an external address; see TestGoStepEgress",
	"runink backfill trips --from 2026-03-01 --to 2026-03-30 --parallel 4": "needs a partitioned pipeline; see TestPartitionsBetweenPipelines",
	"runink backfill trips --partition 2026-03-10 --wait":                  "as above",
	"runink schedule partitions trips --unfinished":                        "as above",
	"runink keeper": "needs a node's cgroups",
	"runink keeper --unenforced --socket /tmp/k.sock": "runs until interrupted; runink dev starts it this way",
	"runink leave":                      "would uninstall the node on this host; see TestJoinUnderSystemd",
	"runink leave --purge":              "as above",
	"runink node readmit n7 sha256:3f…": "needs a refused worker; see TestWorkersReturn",
	"RUNINK_API_KEY=rk_… runink netboot --listen 10.0.0.5 --image build/metal": "would serve this host's network; see TestNetworkBoot",
	"runink watchdog --config /var/lib/runink/config.json":                     "needs a host that has joined; see TestJoinUnderSystemd",
	"runink run --cpus 2 --mem 1Gi --time 10m --nodes 2 -- ./train --epochs 3": "needs hosts that run jobs; see TestJobSteps",
	"runink explain 4711":                                      "as above; TestBatchJobs explains a job",
	"runink attach 42":                                         "as above",
	"runink exec 42 -- bash":                                   "as above",
	"runink exec 42 --node n3 -- ps -ef":                       "as above",
	"runink ssh-proxy job-42.n3":                               "as above",
	"runink lineage --down analytics/file://data/airports.csv": "no run has committed; see TestFlightsOnThreeNodes",
	"runink lineage 1hkz3v0c8q2m4x7a":                          "as above",
	"runink logs -f 1hkz3v0c8q2m4x7a":                          "no slice has started; see TestLogsOfEveryAttempt",
	"runink logs 1hkz3v0c8q2m4x7a join-airport":                "as above",
	"runink node upgrade":                                      "needs a systemd host; see TestUpgradeUnderSystemd",
	"runink node upgrade n4 n5 --binary ./runink":              "as above",
	"runink node upgrade --image build/metal":                  "needs a node that boots from its disk; see TestDisk",
	"runink node reboot n4":                                    "as above",
	"runink rollout undo":                                      "as above",
	"runink trial --config /var/lib/runink/config.json":        "as above",
	"runink notify test analytics":                             "needs a webhook receiver; see TestNotifications in tools/e2e/processes",
	"runink node remove n4":                                    "the only node is the control node itself",
	"runink run flights.dsl --herd analytics --wait":           "would wait forever without an agent; see TestFlightsOnThreeNodes",
	"runink server recover-kek < recovery-key.txt":             "the key file already exists",
	"runink server --cluster prod --node n1 --role control --ca sha256:… --operator sha256:… --state-dir /var/lib/runink": "startRealCluster starts it",
}

// runLast lists the examples that change state that other examples need. They run last, in this order.
var runLast = []string{
	"runink node drain n2 --reason 'new disk'",
	"runink node resume n2",
	"runink node reboot n2 --reason microcode --detach",
	"runink rollout get",
	"runink rollout pause",
	"runink rollout resume",
	"runink rollout cancel",
	"runink stop 1hkz3v0c8q2m4x7a",
	"runink watch 1hkz3v0c8q2m4x7a",
	"runink delete 1hkz3v0c8q2m4x7a",
	"runink schedule remove report",
	"runink notify remove analytics",
	"runink secret delete --herd analytics warehouse/password",
	"runink token revoke k3vq7a2m",
	"runink apikey renew k3vq7a2m --ttl 2160h",
	"runink apikey revoke k3vq7a2m",
	"runink user delete ada",
	"runink account delete ci --herd analytics",
	"runink cluster restore prod-2026-11-22.barn --yes",
	"runink herd delete analytics --runs",
	"runink cluster init prod",
	"runink cluster init prod --again",
	"runink context add prod --address 10.0.0.11 --ca sha256:3f… --api-key-stdin < key",
	"runink context use prod",
}

// reportDSL is a scheduled pipeline.
const reportDSL = `@herd("analytics") @schedule("0 6 * * 1-5", zone="Europe/Paris") @param("min_price", type=float, default=1)
Feature: Report

  Scenario: Sales of each working day

  @source("file://sales.csv", on_error=skip)

  @step("filter", where="price > ${min_price}")

  @sink("file://report.csv")
`

// helpExamples returns the example lines of all commands, without duplicates.
func helpExamples() []string {
	var out []string
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		for line := range strings.Lines(regexp.MustCompile(`\\\n\s*`).ReplaceAllString(c.Example, "")) {
			line, _, _ = strings.Cut(strings.TrimSpace(line), "  #")
			if line = strings.TrimSpace(line); line != "" && !slices.Contains(out, line) && c.Name() != "completion" && parentName(c) != "completion" {
				out = append(out, line)
			}
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(newRootCmd())
	return out
}

// TestHelpExamplesRun runs the --help examples, which also appear in the man pages, against a cluster that has
// the objects they reference. It replaces the examples' IDs, addresses and node names with those of the test
// cluster.
//
//test:covers cmd/runink
func TestHelpExamplesRun(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	examples := helpExamples()
	for line := range parsedOnly {
		if !slices.ContainsFunc(examples, func(e string) bool { return strings.TrimPrefix(e, "RUNINK_TOKEN=rt_… ") == line }) {
			t.Errorf("parsedOnly contains %q, which is no longer an example", line)
		}
	}
	for _, line := range runLast {
		if !slices.Contains(examples, line) {
			t.Errorf("runLast contains %q, which is no longer an example", line)
		}
	}

	c := startRealCluster(t)
	if err := os.CopyFS(c.work, os.DirFS(filepath.Join("..", "..", "examples", "flights"))); err != nil {
		t.Fatal(err)
	}
	bin := filepath.Join(c.home, "bin")
	if err := os.Mkdir(bin, 0o700); err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(self, filepath.Join(bin, "runink")); err != nil {
		t.Fatal(err)
	}
	cfg, err := clientconfig.Load()
	if err != nil {
		t.Fatal(err)
	}
	runAndDecode := func(v any, args ...string) {
		t.Helper()
		if err := json.Unmarshal([]byte(c.mustRun(append(args, "-o", "json")...)), v); err != nil {
			t.Fatal(err)
		}
	}
	c.mustRun("herd", "put", "analytics", "--cpu", "8", "--memory", "8Gi")
	c.mustRun("herd", "put", "empty")
	c.mustRun("qos", "put", "normal")
	c.mustRun("qos", "put", "urgent")
	writeTrace(t, c.work)
	var key struct {
		Key    struct{ ID string }
		Secret string
	}
	runAndDecode(&key, "apikey", "create", "--herd", "analytics", "--role", "viewer")
	var token struct{ ID string }
	runAndDecode(&token, "token", "create", "--node", "n9", "--role", "worker")
	for name, text := range map[string]string{"key": key.Secret + "\n", "key.pem": "pem\n", "password.txt": "hunter2\n", "sales.csv": "shop,price\nA,1.5\n", "report.dsl": reportDSL, "flights.jsonl": "{\"n\":1}\n"} {
		if err := os.WriteFile(filepath.Join(c.work, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	prepareCatalog(t, c)
	run := regexp.MustCompile(`[0-9a-z]{16}`).FindString(c.mustRun("run", "flights.dsl"))
	c.waitUnplaced(t, run) // there is then a decision to replay
	var cursor string
	for line := range strings.Lines(c.mustRun("events", "-o", "json")) {
		var e struct{ Cursor string }
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatal(err)
		}
		if cursor == "" {
			cursor = e.Cursor
		}
	}

	localize := func(line string) string {
		id := key.Key.ID
		if strings.Contains(line, "token") {
			id = token.ID
		}
		node := strings.NewReplacer("n2", "n1", "n[4-7]", "n1")
		if strings.Contains(line, "token create") {
			node = strings.NewReplacer() // this example needs a node that does not exist yet
		}
		return strings.NewReplacer(
			"1hkz3v0c8q2m4x7a", run, "k3vq7a2m", id, "4711.0", cursor, "rk_…", key.Secret,
			"herd delete analytics", "herd delete empty", "10.0.0.11", c.addr, "sha256:3f…", cfg.Contexts["test"].CA,
			"/data/airports.csv", filepath.Join(c.work, "data", "airports.csv"), "/tmp/", c.tmp+"/", "/usr/local/share/man", filepath.Join(c.tmp, "man"),
		).Replace(node.Replace(line))
	}
	ran := 0
	runExample := func(line string) {
		t.Helper()
		ran++
		text := localize(line)
		if args := strings.Fields(text); slices.Contains(args, "--follow") {
			f := c.follow(args[1:]...)
			f.next(func() { c.mustRun("herd", "put", "followed", "--cpu", "1") })
			f.interrupt()
			return
		}
		cmd := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", text)
		cmd.Dir = c.work
		config := filepath.Join(c.home, "config.json")
		switch {
		case strings.HasPrefix(line, "runink cluster init"): // creates a root CA and a context, so it needs a separate configuration
			config = filepath.Join(c.home, "init.json")
		case strings.HasPrefix(line, "runink context"):
			config = filepath.Join(c.home, "contexts.json")
		}
		cmd.Env = append(os.Environ(), "PASSWORD=hunter2", asBinary+"=1", clientconfig.EnvConfig+"="+config, "TMPDIR="+c.tmp, "PATH="+bin+string(filepath.ListSeparator)+os.Getenv("PATH"))
		output, err := cmd.CombinedOutput()
		// Exit status 1 is expected from doctor, because this machine may fail a check and n1 has no agent. It is
		// also expected from watch, because the run was stopped.
		if (strings.HasPrefix(line, "runink doctor") || strings.HasPrefix(line, "runink watch")) && cmd.ProcessState != nil && cmd.ProcessState.ExitCode() == exitFailed {
			return
		}
		if err != nil {
			t.Errorf("%s: %v\n%s", text, err, output)
		}
	}
	for _, line := range examples {
		if parsedOnly[strings.TrimPrefix(line, "RUNINK_TOKEN=rt_… ")] == "" && !slices.Contains(runLast, line) {
			runExample(line)
		}
	}
	for _, line := range runLast {
		runExample(line)
	}
	if ran+len(parsedOnly) != len(examples) {
		t.Errorf("%d examples were run and %d are only parsed, but there are %d", ran, len(parsedOnly), len(examples))
	}
}
