package simulate

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/runink/runink/controlplane/scheduler"
)

// Job 2 must wait for job 1. Job 3 would delay job 2, but job 4 can be backfilled. Job 5 never ran.
const sample = `; MaxProcs: 4
1 0 -1 100 3 -1 -1 3 100 -1 1 1 1 -1 -1 -1 -1 -1
2 1 -1  50 4 -1 -1 4  50 -1 1 2 1 -1 -1 -1 -1 -1
3 2 -1 300 -1 -1 -1 1 200 -1 1 1 1 -1 -1 -1 -1 -1
4 3 -1  20 1 -1 -1 1  -1 -1 1 3 2 -1 -1 -1 -1 -1
5 4 -1  -1 1 -1 -1 1  60 -1 5 3 2 -1 -1 -1 -1 -1
`

func TestSample(t *testing.T) {
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	_, err := z.Write([]byte("\ufeff" + strings.ReplaceAll(sample, "\n", "\r\n")))
	if err := errors.Join(err, z.Close()); err != nil {
		t.Fatal(err)
	}
	trace, err := Read("sample.swf.gz", &packed)
	if err != nil || trace.CPUs != 4 || trace.Unusable != 1 || trace.TruncatedJobs != 1 || trace.JobsWithoutLimit != 1 {
		t.Fatalf("Read = %+v, %v; want 4 CPUs and one job each in Unusable, Cut and Guessed", trace, err)
	}
	if again, err := Read("text", bytes.NewReader(trace.Text())); err != nil || again.CPUs != 4 || !slices.Equal(again.Jobs, trace.Jobs) {
		t.Errorf("the trace's text is read as %+v, %v", again, err)
	}
	results, err := Compare(trace, 4, Settings{HalfLife: 1})
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []float64{(0 + 99 + 148 + 147) / 4.0, (0 + 99 + 148 + 0) / 4.0, (0 + 99 + 148 + 0) / 4.0} {
		if r := results[i]; r.MeanWait != want || r.MaxWait != 148 || r.Utilization != 720.0/(4*350) {
			t.Errorf("result = %+v, want a mean wait of %v", r, want)
		}
	}
	if _, err := Compare(trace, 3, Settings{}); err == nil {
		t.Error("Compare accepted a 4-CPU job on a 3-CPU machine, want an error")
	}
}

func TestInvalidTraces(t *testing.T) {
	for text, want := range map[string]string{
		"; nothing\n": "no job that ran", sample + "6 5 -1\n": "t.swf:7", strings.Replace(sample, " 300 ", " NaN ", 1): `field 4 is "NaN"`,
	} {
		if _, err := Read("t.swf", strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(sample)
	f.Fuzz(func(t *testing.T, text string) {
		trace, err := Read("t.swf", strings.NewReader(text))
		if err != nil {
			return
		}
		results, _ := Compare(trace, trace.CPUs, Settings{HalfLife: 1})
		for _, r := range results {
			if r.MeanWait < 0 || r.Utilization > 1.000001 {
				t.Errorf("result = %+v, want MeanWait >= 0 and Use <= 1", r)
			}
		}
	})
}

// Without weights, the scheduler on a single pool is equivalent to EASY backfill.
func TestSchedulerIsEASYWithoutWeights(t *testing.T) {
	job := rapid.Custom(func(t *rapid.T) Job {
		limit := rapid.Int64Range(1, 50).Draw(t, "limit")
		return Job{Submit: rapid.Int64Range(0, 100).Draw(t, "submit"), Limit: limit, Runtime: rapid.Int64Range(1, limit).Draw(t, "runs"), CPUs: rapid.Int64Range(1, 8).Draw(t, "cpus")}
	})
	rapid.Check(t, func(t *rapid.T) {
		jobs := rapid.SliceOfN(job, 1, 40).Draw(t, "jobs")
		slices.SortStableFunc(jobs, func(a, b Job) int { return cmp.Compare(a.Submit, b.Submit) })
		if got, want := replay(jobs, 8, Settings{HalfLife: 1}), baseline(jobs, 8, true); !slices.Equal(got, want) {
			t.Fatalf("start times = %v, want %v as with EASY backfill", got, want)
		}
	})
}

func TestFairShareFavoursLightUser(t *testing.T) {
	jobs := append(slices.Repeat([]Job{{Runtime: 600, Limit: 600, CPUs: 1, User: 1}}, 20), Job{Submit: 1, Runtime: 600, Limit: 600, CPUs: 1, User: 2, Group: 2}, Job{Submit: 2, Runtime: 600, Limit: 600, CPUs: 1, User: 2, Group: 2})
	results, err := Compare(&Trace{Jobs: jobs}, 1, Settings{Weights: scheduler.Weights{FairShare: 1000}, HalfLife: 86400})
	if err != nil || results[2].UserWait >= results[1].UserWait*0.6 || results[2].Utilization != 1 {
		t.Errorf("Compare = %+v, %v; want full utilization, and a UserWait below 60%% of EASY backfill's", results, err)
	}
}
