package slurmconf

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
)

const noSPANK = "Runink does not support SPANK; use a prolog, a task prolog or --container"

// reportPlugstack reports each line of plugstack.conf as skipped. Slurm loads that file even if slurm.conf does not
// mention it.
func (im *importer) reportPlugstack(dir string) {
	file := cmp.Or(im.global("PlugStackConfig").value, "plugstack.conf")
	if !filepath.IsAbs(file) {
		file = filepath.Join(dir, file)
	}
	all, err := im.lines(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		im.Report = append(im.Report, Finding{Place{file, 1}, false, Differs, err.Error(), noSPANK})
	}
	for _, l := range all {
		if text := withoutComment(l.text); text != "" {
			im.Report = append(im.Report, Finding{l.Place, false, Differs, text, noSPANK})
		}
	}
}
