package cmdline

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/slurm/job/plain"
)

func FuzzScript(f *testing.F) {
	f.Add("#!/bin/sh\n#SBATCH -J 'a b' -t1-2:3 --mem=4G -a 1-9:2%3 -d afterok:1?after:2 # remark\ntrue\n")
	f.Add("#!/bin/sh\n#SBATCH --signal B:USR1@5 -b now+1hour -w n[1] -C a&b --export=A,B=1 -HN1-2 -n2\n")
	f.Fuzz(func(t *testing.T, script string) {
		p := &Process{Now: time.Unix(1_900_000_000, 0), Stdin: strings.NewReader(script), Stderr: io.Discard, settings: &plain.Settings{}}
		req, err := p.submission(t.Context(), newOptions(Sbatch().Options), nil)
		if err != nil {
			return
		}
		s, text := req.Spec, string(req.Script.Text)
		if !strings.HasPrefix(text, "#!") || strings.Contains(text, "\r\n") || s.Name == "" || s.Memory < -1 || s.TimeLimitSeconds < 0 || s.Begin < 0 {
			t.Errorf("sbatch accepted an invalid submission: %v", req)
		}
	})
}
