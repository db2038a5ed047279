package kafka

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/runink/runink/tools/connectortest"
)

// The brokers receive messages while a run is in progress, but consumers never see the messages of a failed run. A
// failed run leaves no open transaction that would block consumers.
func testFollow(t *testing.T, o *topic) {
	connectortest.InstallConnector(t, "kafka")
	dir := t.TempDir()
	const rows = 200_000 // enough for the sink to send messages before the run fails
	var in strings.Builder
	in.WriteString("id,text\n")
	for i := range rows {
		fmt.Fprintf(&in, "%d,%060d\n", i, i)
	}
	in.WriteString("x,\n")
	if err := os.WriteFile(filepath.Join(dir, "in.csv"), []byte(in.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	dsl := "@source(\"file://in.csv\", name=\"in\", types=[\"id=int64\"], on_error=%s)\n\n@sink(\"kafka://%s/%s\", name=\"out\", on_error=fail)\n"
	if _, err := connectortest.Run(t, dir, fmt.Sprintf(dsl, "fail", o.server.Address, o.name)); err == nil || !strings.Contains(err.Error(), `"x"`) {
		t.Errorf(`run error = %v, want one about the value "x"`, err)
	}
	offset := o.endOffset(t)
	if offset == 0 {
		t.Error("the broker received no messages from the failed run")
	}
	o.put(t, &kgo.Record{Value: []byte("behind")})
	if got := o.read(t); got[0] != "behind\n" {
		t.Errorf("visible messages after a failed run = %.100q, want only the later message", got[0])
	}
	if _, err := connectortest.Run(t, dir, fmt.Sprintf(dsl, "skip", o.server.Address, o.name)); err != nil {
		t.Error(err)
	}
	if got := strings.Count(o.read(t)[0], "\n"); got != rows+1 {
		t.Errorf("got %d messages, want %d", got, rows+1)
	}
}

// A row that is too large for the topic is rejected. The run fails unless the pipeline handles rejected rows.
func testLarge(t *testing.T, o *topic) {
	connectortest.InstallConnector(t, "kafka")
	limit := "2000"
	if _, err := kadm.NewClient(o.client).AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: maxBytesConfig, Value: &limit}}, o.name); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	var in strings.Builder
	in.WriteString("id,text\n")
	for i := range 100 { // the rows also exceed the limit in total
		fmt.Fprintf(&in, "%d,%0*d\n", i, 100+i/99*2000, i)
	}
	if err := os.WriteFile(filepath.Join(dir, "in.csv"), []byte(in.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	dsl := fmt.Sprintf("@source(\"file://in.csv\", name=\"in\", on_error=fail)\n\n@sink(\"kafka://%s/%s\", name=\"out\")\n", o.server.Address, o.name)
	if _, err := connectortest.Run(t, dir, dsl); err == nil || !strings.Contains(err.Error(), "row 100: the message is") {
		t.Errorf("run error = %v, want row 100 reported as too large", err)
	}
	res, err := connectortest.Run(t, dir, dsl+"\n@dlq(\"file://bad.jsonl\")\n")
	if err != nil {
		t.Fatal(err)
	}
	if c := res.Counts["out"]; c.Out != 99 || c.Rejected["refused"] != 1 || c.Why != "too large for the topic" {
		t.Errorf("counts = %+v, want 99 rows written and 1 rejected as too large", c)
	}
	deadLetters, err := os.ReadFile(filepath.Join(dir, "bad.jsonl"))
	if err != nil || strings.Count(string(deadLetters), "\n") != 1 || !strings.Contains(string(deadLetters), `"kind":"refused"`) {
		t.Errorf("dead letters = %.200s, %v; want one of kind refused", deadLetters, err)
	}
	if got := strings.Count(o.read(t)[0], "\n"); got != 99 {
		t.Errorf("got %d messages, want 99", got)
	}
}
