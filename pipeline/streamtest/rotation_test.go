package streamtest

import (
	"bytes"
	"compress/gzip"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"testing"
)

func (f *folder) read(name string) string {
	text, err := os.ReadFile(f.path(name))
	f.must(err)
	return string(text)
}

func (f *folder) rename(from, to string) { f.must(os.Rename(f.path(from), f.path(to))) }

// pack does what gzip does.
func (f *folder) pack(name string) {
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	_, err := z.Write([]byte(f.read(name)))
	f.must(err)
	f.must(z.Close())
	f.must(f.add(name+".gz", packed.String()).Close())
	f.must(os.Remove(f.path(name)))
}

func (f *folder) shift(from, to string) {
	if _, err := os.Stat(f.path(from)); err == nil {
		f.rename(from, to)
	}
}

// rotations are the usual ways, each of which leaves no app.log or an empty one.
var rotations = map[string]func(f *folder, generation string){
	"rename": func(f *folder, _ string) {
		f.shift("app.log.1", "app.log.2")
		f.rename("app.log", "app.log.1")
	},
	"rename and gzip": func(f *folder, _ string) {
		f.shift("app.log.1.gz", "app.log.2.gz")
		f.rename("app.log", "app.log.1")
		f.pack("app.log.1")
	},
	"delayed gzip": func(f *folder, generation string) {
		if generation != "1" {
			f.pack("app.log.1")
			f.rename("app.log.1.gz", "app.log.2.gz")
		}
		f.rename("app.log", "app.log.1")
	},
	"copy and truncate": func(f *folder, _ string) {
		f.shift("app.log.1", "app.log.2")
		f.must(f.add("app.log.1", f.read("app.log")).Close())
		f.must(os.Truncate(f.path("app.log"), 0))
	},
	"copy with a date, truncate and gzip": func(f *folder, generation string) {
		f.must(f.add("app.log-2024050"+generation, f.read("app.log")).Close())
		f.must(os.Truncate(f.path("app.log"), 0))
		f.pack("app.log-2024050" + generation)
	},
	"date before the extension": func(f *folder, generation string) {
		f.rename("app.log", "app-2024-05-0"+generation+".log")
		f.pack("app-2024-05-0" + generation + ".log")
	},
}

func followLog(t *testing.T, uri string) *folder {
	t.Parallel()
	return newLog(newSite(t), uri, func(site) {})
}

// newLog returns a run that has read in/app.log, and that began after prepare.
func newLog(s site, uri string, prepare func(site)) *folder {
	s.put("in/app.log", "n\n0\n1\n")
	prepare(s)
	f := &folder{running: &running{site: s}, log: make(logLines, 100)}
	f.p = s.plan(often(strings.Replace(copying, `"file://in/"`, `"file://`+uri+`", format=csv, name=in`, 1)))
	f.o.Log = slog.New(slog.NewTextHandler(f.log, nil))
	f.run().await("in", 2)
	return f
}

// Each generation begins with the same row, and gets a last one just before it is rotated.
func TestRotatedLogsGiveEachRowOnce(t *testing.T) {
	for name, rotate := range rotations {
		for _, uri := range []string{"in/", "in/*.log"} {
			for _, stopped := range []bool{false, true} {
				t.Run(name+" "+uri+" "+strconv.FormatBool(stopped), func(t *testing.T) {
					f, want := followLog(t, uri), []string{"0", "1"}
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
					f.put("in/z.log", "n\n9\n")
					f.gives(append(want, "9")...)
				})
			}
		}
	}
}

func TestAnotherFileTakesAName(t *testing.T) {
	f := followLog(t, "in/")
	f.put("in/app.log", "n\n2\n3\n4\n")
	f.warns("another file has taken the name")
	f.gives("0", "1", "2", "3", "4")
	for _, edited := range []string{"n\n7\n3\n4\n", "n\n2\n3\n7\n", "n\n3\n4\n5\n"} {
		f.put("in/app.log", edited)
		f.run().fails("have changed")
	}
}

func TestEqualDeliveriesBothCount(t *testing.T) {
	f := followLog(t, "in/")
	f.put("in/app-2.log", "n\n0\n1\n")
	f.put("in/day-1.log", "n\n5\n")
	f.await("in", 5)
	f.must(os.Remove(f.path("day-1.log")))
	f.put("in/day-2.log", "n\n5\n")
	f.gives("0", "1", "0", "1", "5", "5")
}

func TestGenerationOfAStoppedRunIsRead(t *testing.T) {
	f := followLog(t, "in/*.log")
	f.end()
	f.rename("app.log", "app.log.2")
	f.put("in/app.log.1", "n\n2\n")
	f.put("in/app.log", "n\n3\n")
	f.run()
	f.gives("0", "1", "2", "3")
}

// The writer never closes the log, so no generation is read under the log's name.
func TestOpenLogLosesNoGeneration(t *testing.T) {
	for name, rotate := range rotations {
		for _, stopped := range []bool{false, true} {
			t.Run(name+" "+strconv.FormatBool(stopped), func(t *testing.T) {
				f, want := followLog(t, "in/*.log"), []string{"0", "1"}
				f.end()
				f.rename("app.log", "first.log")
				writer := f.add("app.log", "n\n2\n")
				f.run()
				f.warns("close or rotate it")
				for i, generation := range []string{"1", "2"} {
					if stopped {
						f.end()
					}
					rotate(f, generation)
					next := f.add("app.log", "n\n"+strconv.Itoa(i+3)+"\n")
					f.must(writer.Close())
					if writer, want = next, append(want, strconv.Itoa(i+2)); stopped {
						f.run()
					}
					f.await("in", len(want))
				}
				f.must(writer.Close())
				f.gives(append(want, "4")...)
			})
		}
	}
}

func TestBackupBesideThePatternIsNoGeneration(t *testing.T) {
	f := followLog(t, "in/*.log")
	f.end()
	f.put("in/b.log.20240501", "n\n2\n")
	f.put("in/b.log", "n\n2\n3\n")
	f.run()
	f.warns("b.log.20240501")
	f.must(os.Remove(f.path("b.log")))
	f.put("in/z.log", "n\n9\n")
	f.gives("0", "1", "2", "3", "9")
}

func TestOtherFilesBesideThePatternAreReported(t *testing.T) {
	f := followLog(t, "in/*.log")
	f.put("in/other.log.gz", "n\n7\n")
	f.warns("other.log.gz")
	f.put("in/unknown.log.1", "n\n8\n")
	f.warns("unknown.log.1")
	f.gives("0", "1")
}

func TestGenerationOlderThanTheStreamIsReported(t *testing.T) {
	t.Parallel()
	f := newLog(newSite(t), "in/*.log", func(s site) {
		s.put("in/app.log.1", "n\n7\n")
		s.must(os.Chtimes(s.dir+"/in/app.log.1", origin, origin))
	})
	f.warns("app.log.1")
	f.end()
	rotations["rename"](f, "")
	f.put("in/app.log", "n\n2\n")
	f.run()
	f.warns("app.log.2")
	f.gives("0", "1", "2")
}
