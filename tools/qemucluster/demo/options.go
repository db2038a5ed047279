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

// Options holds a command's flags.
type Options struct {
	Command    string
	Nodes      int
	Dir        string
	Bin, Image string
	Example    string
	Timeout    time.Duration
	Once       bool // example commands only
}

// Each of these commands runs the example of the same name.
const (
	Shop    = "shop"
	Auction = "auction"
	Revenue = "revenue"
)

func isExample(command string) bool {
	return command == Shop || command == Auction || command == Revenue
}

// maxNodes is the number of machines for which package vm has names and addresses.
const maxNodes = 9

// Parse parses a command's flags and has no other side effects. It returns an errs.Invalid error for invalid flags.
// For -help, it writes the help to out and returns flag.ErrHelp.
func Parse(command string, args []string, out io.Writer) (Options, error) {
	o := Options{Command: command}
	fs := flag.NewFlagSet("qemu-cluster "+command, flag.ContinueOnError)
	fs.SetOutput(io.Discard) // Main reports errors, so they are printed only once
	fs.Usage = func() {
		fmt.Fprintf(fs.Output(), "usage: qemu-cluster %s [flags]\n\n  qemu-cluster up -nodes 5 -example=   # machines only\n  qemu-cluster jobs       "+
			"             # set up a root file system and run a batch job\n  qemu-cluster down                    # stop the "+
			"machines\n  qemu-cluster shop -nodes 0           # examples/shop without machines\n\n", command)
		fs.PrintDefaults()
	}
	dir, example, minNodesText := "build/cluster", "examples/flights/flights.dsl", "1"
	if isExample(command) {
		dir, example, minNodesText = "build/"+command, "examples/"+command+"/"+command+".dsl", "0 (this machine only)"
		fs.BoolVar(&o.Once, "once", false, "exit after the runs, with their result as the status")
	}
	fs.IntVar(&o.Nodes, "nodes", 3, fmt.Sprintf("number of nodes, %s to %d; nodes after the third are workers only", minNodesText, maxNodes))
	fs.StringVar(&o.Dir, "dir", dir, "`directory` for disks, console logs and the operator's files")
	fs.StringVar(&o.Bin, "bin", "bin/runink", "the runink `binary`")
	fs.StringVar(&o.Image, "image", "build/image", "`directory` of the image")
	fs.StringVar(&o.Example, "example", example, "`pipeline` to run; empty for none")
	fs.DurationVar(&o.Timeout, "timeout", 15*time.Minute, "give up after this long")
	err := fs.Parse(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		fs.SetOutput(out)
		fs.Usage()
		return o, err
	case err != nil:
		return o, errs.E(errs.Invalid, command, "%w", err).WithHint("see `qemu-cluster %s -help`", command)
	case fs.NArg() > 0:
		return o, errs.E(errs.Invalid, command, "unexpected argument %q", fs.Arg(0)).WithHint("see `qemu-cluster %s -help`", command)
	}
	for _, p := range []*string{&o.Dir, &o.Bin, &o.Image} {
		if *p, err = filepath.Abs(*p); err != nil {
			return o, err
		}
	}
	return o, nil
}

// Check validates the options that up needs. Call it before removing an earlier cluster's directory.
func (o Options) Check() error {
	op, target, minNodes := o.Command, "qemu-cluster", 1
	if isExample(op) {
		target, minNodes = "example-"+op, 0
	}
	if o.Nodes < minNodes || o.Nodes > maxNodes {
		return errs.E(errs.Invalid, op, "invalid number of nodes: %d", o.Nodes).WithField("-nodes").
			WithHint("specify %d to %d (make %s NODES=%d)", minNodes, maxNodes, target, min(max(o.Nodes, 1), maxNodes))
	}
	if o.Timeout <= 0 {
		return errs.E(errs.Invalid, op, "%s is not a positive duration", o.Timeout).WithField("-timeout").WithHint("use a value such as -timeout 15m")
	}
	for _, f := range []struct{ flag, path, hint string }{
		{"-bin", o.Bin, "run make build to create bin/runink"},
		{"-image", filepath.Join(o.Image, "vmlinuz"), "run make image to create build/image"},
		{"-image", filepath.Join(o.Image, "initramfs.cpio.zst"), "run make image to create build/image"},
		{"-example", o.Example, "specify a .dsl file, or -example= to run none"},
	} {
		if f.path == "" && f.flag == "-example" && !isExample(op) || f.flag == "-image" && o.Nodes == 0 {
			continue
		}
		info, err := os.Stat(f.path)
		if err == nil && !info.Mode().IsRegular() {
			err = fmt.Errorf("%s is not a regular file", f.path)
		}
		if err != nil {
			return errs.E(errs.Invalid, op, "%w", err).WithField(f.flag).WithHint("%s", f.hint)
		}
	}
	return nil
}
