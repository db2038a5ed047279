package streamtest

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

// The source matches only a link, which has another name than its target.
func TestLogBehindALinkIsRotated(t *testing.T) {
	for name, rotate := range rotations {
		for _, uri := range []string{"links/", "links/*.log"} {
			for _, stopped := range []bool{false, true} {
				t.Run(name+" "+uri+" "+strconv.FormatBool(stopped), func(t *testing.T) {
					t.Parallel()
					f := newLog(newSite(t), uri, func(s site) {
						s.must(os.Mkdir(filepath.Join(s.dir, "links"), 0o755))
						s.must(os.Symlink(filepath.Join(s.dir, "in/app.log"), filepath.Join(s.dir, "current")))
						s.must(os.Symlink("../current", filepath.Join(s.dir, "links/a.log")))
					})
					f.put("in/other.log.1", "n\n7\n")
					want := []string{"0", "1"}
					for _, generation := range []string{"1", "2"} {
						if stopped {
							f.end()
						}
						f.must(f.add("app.log", generation+"1\n").Close())
						rotate(f, generation)
						f.must(f.add("app.log", "n\n0\n"+generation+"2\n").Close())
						if want = append(want, generation+"1", "0", generation+"2"); stopped {
							f.run()
						}
						f.await("in", len(want))
					}
					f.put("links/z.log", "n\n9\n")
					f.gives(append(want, "9")...)
				})
			}
		}
	}
}
