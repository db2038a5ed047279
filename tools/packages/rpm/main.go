// Command rpm writes the files below a directory as Runink's RPM package to standard output. It needs none of RPM's own
// tools, so `make package` works on any distribution and for any architecture.
package main

import (
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/google/rpmpack"
	"golang.org/x/sys/unix"
)

const usage = `Usage: rpm -version VERSION [FLAG]... DIRECTORY >FILE

Example:
  rpm -version 0.5.0 -arch arm64 build/root

Flags:
`

type options struct {
	meta    rpmpack.RPMMetaData
	arch    string
	seconds int64
}

func flags(onError flag.ErrorHandling) (*options, *flag.FlagSet) {
	o, set := &options{}, flag.NewFlagSet("rpm", onError)
	o.meta = rpmpack.RPMMetaData{
		Name: "runink", Release: "1", OS: "linux", Licence: "Apache-2.0", URL: "https://github.com/runink/runink", BuildHost: "localhost", Compressor: "gzip",
	}
	set.StringVar(&o.meta.Version, "version", "", "the version, without hyphens")
	set.StringVar(&o.meta.Summary, "summary", "", "the description in one line")
	set.StringVar(&o.meta.Description, "description", "", "the description")
	set.StringVar(&o.arch, "arch", "amd64", "amd64 or arm64")
	set.Int64Var(&o.seconds, "time", 0, "the time of all files, in Unix seconds")
	set.Usage = func() {
		fmt.Fprint(set.Output(), usage)
		set.PrintDefaults()
	}
	return o, set
}

func main() {
	o, set := flags(flag.ExitOnError)
	err := set.Parse(os.Args[1:])
	o.meta.BuildTime = time.Unix(o.seconds, 0)
	o.meta.Arch = map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[o.arch]
	if err != nil || set.NArg() != 1 || o.meta.Arch == "" || o.meta.Version == "" {
		set.Usage()
		os.Exit(2)
	}
	if err := write(os.Stdout, o.meta, set.Arg(0)); err != nil {
		fmt.Fprintln(os.Stderr, "rpm:", err)
		os.Exit(1)
	}
}

func write(w io.Writer, meta rpmpack.RPMMetaData, root string) error {
	rpm, err := rpmpack.NewRPM(meta)
	if err != nil {
		return err
	}
	err = fs.WalkDir(os.DirFS(root), "usr", func(name string, entry fs.DirEntry, err error) error {
		// Directories such as /usr/bin belong to the distribution.
		if err != nil || entry.IsDir() && !strings.Contains(name, "/runink") {
			return err
		}
		file, err := readFile(root, name)
		file.MTime = uint32(meta.BuildTime.Unix())
		rpm.AddFile(file)
		return err
	})
	if err != nil {
		return err
	}
	return rpm.Write(w)
}

func readFile(root, name string) (rpmpack.RPMFile, error) {
	path := filepath.Join(root, name)
	var stat unix.Stat_t
	if err := unix.Lstat(path, &stat); err != nil {
		return rpmpack.RPMFile{}, &fs.PathError{Op: "lstat", Path: path, Err: err}
	}
	// Only Debian's zsh reads vendor-completions.
	name = strings.Replace(name, "zsh/vendor-completions", "zsh/site-functions", 1)
	file := rpmpack.RPMFile{Name: "/" + name, Mode: uint(stat.Mode), Owner: "root", Group: "root"}
	var err error
	switch stat.Mode & unix.S_IFMT {
	case unix.S_IFLNK:
		var target string
		target, err = os.Readlink(path)
		file.Body = []byte(target)
	case unix.S_IFREG:
		file.Body, err = os.ReadFile(path)
	}
	return file, err
}
