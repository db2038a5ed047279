package streamtest

import (
	"testing"

	"github.com/runink/runink/pipeline/local"
)

func TestCheckpointOfAnotherPipeline(t *testing.T) {
	s := newPipelineDir(t)
	s.put("in/1.csv", "n\n1\n")
	start := func(name, sink string) *activeRun {
		return s.start(s.plan(name+withFastCheckpoints("@source(\"file://in/\", name=in, follow=true, on_error=fail)\n\n@sink(\"file://"+sink+"\", name=out)")), local.Options{})
	}
	r := start("", "sales.csv")
	r.await("in", 1)
	r.end()
	start("", "hr.csv").wantFailure("was saved for sink file://sales.csv, not for sink file://hr.csv")
	s.put("in/2.csv", "n\n2\n")
	r = start("@name(pipeline) ", "moved.csv")
	r.await("in", 2)
	r.end()
	s.wantLines("moved.csv", "n", "2")
}
