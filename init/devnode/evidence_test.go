//go:build cluster

package devnode

import "testing"

//test:covers agent/outputs.go controlplane/runs/lifecycle pipeline/runtime
func TestFailedRunsKeepTheirEvidence(t *testing.T) {
	m := &team{devProcess: start(t, nil), dir: t.TempDir()}
	m.waitFor(upMessage)
	m.write("in.csv", "k,a\n1,1\nx,2\n3,\ny,4\n0,5\n")
	const source, divide = `@source("file://in.csv", types=["k=int64"]`, `@step("derive", d="6 % k", on_error=fail)`
	for _, c := range []struct {
		reason string
		blocks []string
	}{
		{`first rows: in at line 4 \(byte 12\)`, []string{source + `) @quality("nullValues", column=a)`, toOutput}},
		{"2 of 5 rows were rejected", []string{source + ", max_rejected=1)", toOutput}},
		{`in at line 6 \(byte 19\)`, []string{source + ")", divide, toOutput}},
		{`in at line 6 \(byte 19\)`, []string{source + ")", divide + " @parallel(2)", toOutput}},
	} {
		id := m.expect("status 0", "run", m.pipeline("load.dsl", "", c.blocks...))
		m.expect(c.reason+".*status [^0]", "watch", id)
		m.expect(` in 5 3 2 `, "ps", id)
		m.expect(`^\S+"line":3,.*"original":"x,2"} \S+"line":5,.*"original":"y,4"} exit status 0`, "artifact", "get", id+"/bad", "--open")
	}
	m.interrupt()
}
