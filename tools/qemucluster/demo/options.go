package demo

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/runink/runink/internal/errs"
)

// Options are the flags of a command.
type Options struct {
	Command    string
	Nodes      int
	Dir        string
	Bin, Image string
	Example    string
	Timeout    time.Duration
	Once       bool // of an example
}

// The commands that run the example of their name.
const (
	Shop    = "shop"
	Auction = "auction"
)

func isExample(command string) bool { return command == Shop || command == Auction }

// maxNodes is how many machines the harness has names and addresses for.
const maxNodes = 9

// Parse reads the flags of a command and judges them. It changes nothing. Wrong ones are
// errs.Invalid with their flag as the field; flag.ErrHelp was answered on out.
func Parse(command string, args []string, out io.Writer) (Options, error) {
	o := Options{Command: command}
	fs := flag.NewFlagSet("qemu-cluster "+command, flag.ContinueOnError)
	fs.SetOutput(io.Discard) // wrong flags are told once, by main
	fs.Usage = func() {
		fmt.Fprintf(fs.Output(), "usage: qemu-cluster %s [flags]\n\n  qemu-cluster up -nodes 5 -example=   # machines only\n"+
			"  qemu-cluster jobs                    # give them a system, and run a batch job\n"+
			"  qemu-cluster down                    # end them\n  qemu-cluster shop -nodes 0           # examples/shop without machines\n\n", command)
		fs.PrintDefaults()
	}
	dir, example, fewest := "build/cluster", "examples/flights/flights.dsl", "1"
	if isExample(command) {
		dir, example, fewest = "build/"+command, "examples/"+command+"/"+command+".dsl", "0 (only this machine)"
		fs.BoolVar(&o.Once, "once", false, "end after the runs, with their result")
	}
	fs.IntVar(&o.Nodes, "nodes", 3, fmt.Sprintf("number of nodes, %s to %d; beyond three they are workers", fewest, maxNodes))
	fs.StringVar(&o.Dir, "dir", dir, "`folder` for disks, consoles and the operator's files")
	fs.StringVar(&o.Bin, "bin", "bin/runink", "the runink `binary`")
	fs.StringVar(&o.Image, "image", "build/image", "`folder` of the image")
	fs.StringVar(&o.Example, "example", example, "`pipeline` to run; empty: none")
	fs.DurationVar(&o.Timeout, "timeout", 15*time.Minute, "give up after so long")
	err := fs.Parse(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		fs.SetOutput(out)
		fs.Usage()
		return o, err
	case err != nil:
		return o, errs.E(errs.Invalid, command, "%w", err).WithHint("see `qemu-cluster %s -help`", command)
	case fs.NArg() > 0:
		return o, errs.E(errs.Invalid, command, "%q: it takes flags only", fs.Arg(0)).WithHint("see `qemu-cluster %s -help`", command)
	}
	for _, p := range []*string{&o.Dir, &o.Bin, &o.Image} {
		if *p, err = filepath.Abs(*p); err != nil {
			return o, err
		}
	}
	return o, nil
}

// Check judges what up needs, before it takes the folder of an earlier cluster away.
func (o Options) Check() error {
	op, target, least := o.Command, "qemu-cluster", 1
	if isExample(op) {
		target, least = "example-"+op, 0
	}
	if o.Nodes < least || o.Nodes > maxNodes {
		return errs.E(errs.Invalid, op, "%d nodes are not possible", o.Nodes).WithField("-nodes").
			WithHint("ask for %d to %d (make %s NODES=%d)", least, maxNodes, target, min(max(o.Nodes, 1), maxNodes))
	}
	if o.Timeout <= 0 {
		return errs.E(errs.Invalid, op, "%s is no time to wait", o.Timeout).WithField("-timeout").WithHint("write -timeout 15m")
	}
	for _, f := range []struct{ flag, path, hint string }{
		{"-bin", o.Bin, "make build writes bin/runink"},
		{"-image", filepath.Join(o.Image, "vmlinuz"), "make image writes build/image"},
		{"-image", filepath.Join(o.Image, "initramfs.cpio.zst"), "make image writes build/image"},
		{"-example", o.Example, "name a .dsl file; -example= runs none"},
	} {
		if f.path == "" && f.flag == "-example" && !isExample(op) || f.flag == "-image" && o.Nodes == 0 {
			continue
		}
		info, err := os.Stat(f.path)
		if err == nil && !info.Mode().IsRegular() {
			err = fmt.Errorf("%s is no file", f.path)
		}
		if err != nil {
			return errs.E(errs.Invalid, op, "%w", err).WithField(f.flag).WithHint("%s", f.hint)
		}
	}
	return nil
}
