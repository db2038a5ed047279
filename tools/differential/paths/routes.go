package paths

import (
	"slices"

	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/scripttest"
)

// route is a way from the source to the sink.
type route struct {
	name          string
	tier          tier
	rows          int // the minimum size of the input
	streaming     bool
	reads, writes func(*store) bool
	limits        *store // must hold the values too; may be nil
	run           func(*env, job) error
}

func anyStore(*store) bool      { return true }
func isFile(s *store) bool      { return s.file }
func isTypedFile(s *store) bool { return s.file && !s.untyped }
func isParquet(s *store) bool   { return s == parquet }

var direct = &route{name: "direct", reads: anyStore, writes: anyStore, run: runDirectly}

func runDirectly(e *env, j job) error {
	dsl, err := j.pipeline(e)
	if err != nil {
		return err
	}
	return e.run(dsl, local.Options{})
}

var parallel = &route{
	name: "parallel", reads: anyStore, writes: anyStore,
	run: func(e *env, j job) error {
		j.steps = each(j.steps, func(step string) string { return "@parallel(3) " + step })
		return runDirectly(e, j)
	},
}

// spillingRows exceeds the memory of the modes that set a limit. TestGenerator checks that.
const spillingRows = 3000

func inMode(m scripttest.Mode) *route {
	r := &route{name: m.Name, reads: isFile, writes: isFile}
	if m.Memory > 0 {
		r.rows = spillingRows
	}
	r.run = func(e *env, j job) error {
		dsl, err := j.pipeline(e)
		if err != nil {
			return err
		}
		return e.runInMode(dsl, m)
	}
	return r
}

var (
	// batchRoutes spill, shuffle, or cross the boundaries of slices.
	batchRoutes = append(each(scripttest.Modes[1:], inMode), parallel)
	// engineRoutes leave out the routes through user code, which take seconds.
	engineRoutes = slices.Concat(batchRoutes, []*route{checkpointed, captured, underContract, asLargeTable()})
)
