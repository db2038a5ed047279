package slurmconf

import (
	"slices"
	"testing"
	"testing/fstest"
)

func TestSPANKPluginsAreReported(t *testing.T) {
	for _, c := range []struct{ conf, file, line string }{
		{"ClusterName=a", "plugstack.conf", "required spank_pyxis.so"},
		{"ClusterName=a", "plugstack.conf", "include plugstack.conf.d/*"},
		{"PlugStackConfig=other", "other", "optional auks.so default=enabled"},
	} {
		files := fstest.MapFS{"slurm.conf": {Data: []byte(c.conf)}, c.file: {Data: []byte("# plugins\n" + c.line + " # comment\n")}}
		p, err := translate(files.ReadFile, Files{Conf: "slurm.conf"}, Cluster{})
		if want := (Finding{Place{c.file, 2}, false, Differs, c.line, noSPANK}); err != nil || len(p.Report) != 2 || !slices.Contains(p.Report, want) {
			t.Errorf("%s: got %+v (%v)", c.line, p, err)
		}
	}
}
