// Image packs what a machine boots, into build/image: vmlinuz, initramfs.cpio.zst,
// manifest.json and SHA256SUMS. It prints the parts by size. `make image` and `make metal`
// build the programs first.
//
//	bin/runink-image -binary bin/runink-node -engine bin/runink-engine -level 3 # faster, and larger
//
// With a word before the flags it writes a medium to boot from, or to configure with:
//
//	bin/runink-image iso                # keys are edited in at boot, or come from elsewhere
//	bin/runink-image iso $(bin/runink token create -q --node n7 --role worker)
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/image"
	"github.com/runink/runink/internal/errs"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if len(os.Args) > 1 {
		if _, ok := media[os.Args[1]]; ok {
			end(writeMedia(ctx, os.Args[1], os.Args[2:]))
			return
		}
	}
	args := os.Args[1:]
	if len(args) == 0 {
		args = []string{"-help"}
	}
	o, err := readBuild(args, os.Stdout)
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	end(err)
	end(build(ctx, *o))
}

// readBuild reads the arguments of no command, as readMedia does those of one.
func readBuild(args []string, out io.Writer) (*options, error) {
	o, fs := flags()
	fs.SetOutput(io.Discard)
	if err := answer(fs, fs.Parse(args), "runink-image", out); err != nil {
		return nil, err
	}
	return o, check(o, fs.Args())
}

// answer writes the help to out if it was asked for, and returns flag.ErrHelp then. Of what is
// wrong it makes the one thing that is said of it.
func answer(fs *flag.FlagSet, err error, command string, out io.Writer) error {
	switch {
	case errors.Is(err, flag.ErrHelp):
		fs.SetOutput(out)
		fs.Usage()
		return err
	case err != nil:
		return errs.E(errs.Invalid, "read flags", "%w", err).WithHint("see %s -help", command)
	}
	return nil
}

// check says what is wrong with the arguments of no command.
func check(o *options, rest []string) error {
	const op = "read flags"
	switch {
	case len(rest) > 0:
		return errs.E(errs.Invalid, "read command", "there is no command %q", rest[0]).
			WithHint("%s; or flags only, for kernel and initramfs. Each has -help", strings.Join(slices.Sorted(maps.Keys(media)), ", "))
	case o.binary == "":
		return errs.E(errs.Invalid, op, "it is missing").WithField("-binary").WithHint("`make image` and `make metal` build all programs and pass them")
	case o.engine == "":
		return errs.E(errs.Invalid, op, "it is missing, and without it nodes run no bundle of built-in steps only").WithField("-engine").
			WithHint("-engine bin/runink-engine, which `make build` makes")
	case o.level < 1 || o.level > 22:
		return errs.E(errs.Invalid, op, "%d is no level of zstd", o.level).WithField("-level").WithHint("1 to 22")
	case o.kind != string(image.Cloud) && o.kind != string(image.Metal):
		return errs.E(errs.Invalid, op, "%q is no kind of image", o.kind).WithField("-kind").WithHint("%s or %s", image.Cloud, image.Metal)
	}
	return nil
}

// options say what is built when there is no command.
type options struct {
	binary, engine, out, cache, kind, arch, firmware string
	level                                            int
}

// flags are those without a command.
func flags() (*options, *flag.FlagSet) {
	o, fs := &options{}, flag.NewFlagSet("runink-image", flag.ContinueOnError)
	fs.StringVar(&o.binary, "binary", "", "static `file` that becomes PID 1")
	fs.StringVar(&o.engine, "engine", "", "static `file` that becomes the stock engine; file-net beside it becomes the one with edges between nodes")
	fs.StringVar(&o.out, "out", "build/image", "`folder` of the results")
	fs.StringVar(&o.cache, "cache", "build/cache", "`folder` of downloads")
	fs.StringVar(&o.kind, "kind", string(image.Cloud), "`cloud` for virtual machines, metal for any machine and for boot media")
	fs.StringVar(&o.arch, "arch", runtime.GOARCH, "the `architecture` of the programs: amd64 or arm64")
	fs.StringVar(&o.firmware, "firmware", "", "`folder` with further firmware files for a metal image")
	fs.IntVar(&o.level, "level", 10, "zstd level, 1 to 22; all from 10 on compress alike")
	fs.Usage = func() {
		fmt.Fprint(fs.Output(), usage())
		fs.PrintDefaults()
	}
	return o, fs
}

// usage says what there is to type, with an example of each.
func usage() string {
	var b strings.Builder
	b.WriteString("usage: runink-image [flags]\n       runink-image COMMAND [flags] [runink.KEY=VALUE…]\n\n" +
		"Without a command it packs kernel, initramfs and manifest, of programs that `make build` made.\n\n" +
		"  runink-image -binary bin/runink-node -engine bin/runink-engine\n" +
		"  runink-image -binary bin/runink-node -engine bin/runink-engine -kind metal -out build/metal\n\nCommands, each with -help:\n\n")
	for _, name := range slices.Sorted(maps.Keys(media)) {
		fmt.Fprintf(&b, "%-8s writes %s\n  runink-image %s\n\n", name, media[name].what, media[name].example)
	}
	b.WriteString("Flags without a command:\n\n")
	return b.String()
}

// end reports an error and exits, with status 2 if what was typed is wrong; it returns if
// there is none.
func end(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "runink-image:", err)
		if hint := errs.HintOf(err); hint != "" {
			fmt.Fprintln(os.Stderr, "  hint:", hint)
		}
		if errors.Is(err, errs.Invalid) {
			os.Exit(2)
		}
		os.Exit(1)
	}
}

func build(ctx context.Context, o options) error {
	lock, err := image.LockOf(image.Kind(o.kind), o.arch)
	if err != nil {
		return err
	}
	at, err := buildTime(ctx)
	if err != nil {
		return err
	}
	res, err := image.Build(ctx, image.Options{
		Binary: o.binary, Engine: o.engine, Out: o.out, Cache: o.cache, Level: o.level, BuildTime: at, Lock: lock, Weigh: true,
		StateVersion: barn.StateVersion, Firmware: o.firmware,
		Log: slog.New(slog.NewTextHandler(os.Stderr, nil)),
	})
	if err != nil {
		return err
	}
	for _, p := range res.Parts {
		fmt.Printf("%-24s %12d bytes  %s\n", p.Name, p.Bytes, p.Note)
	}
	fmt.Printf("image                    %s\n", res.Manifest.Version)
	if !res.Manifest.Kernel.Locked {
		fmt.Printf("UNLOCKED                 kernel %s %s is not the one in the lock file in image/\n", res.Manifest.Kernel.Package, res.Manifest.Kernel.Version)
	}
	if x := res.Manifest.IPXE; x != nil && !x.Locked {
		fmt.Printf("UNLOCKED                 %s %s is not the one in the lock file in image/\n", x.Package, x.Version)
	}
	for _, x := range res.Manifest.Firmware {
		if !x.Locked {
			fmt.Printf("UNLOCKED                 %s %s is not the one in the lock file in image/\n", x.Package, x.Version)
		}
	}
	if lock.Kind() == image.Metal {
		if _, err := image.FetchHeaders(ctx, res.Manifest.Kernel.Lock, o.cache); err != nil {
			fmt.Printf("NO HEADERS               no extension can be compiled for this image: %v\n", err)
		}
	}
	fmt.Printf("written to               %s\n", o.out)
	return nil
}

// buildTime is SOURCE_DATE_EPOCH, else the time of the commit, else unknown (no
// repository: an unpacked archive of the sources).
func buildTime(ctx context.Context) (time.Time, error) {
	text := os.Getenv("SOURCE_DATE_EPOCH")
	if text == "" {
		out, err := exec.CommandContext(ctx, "git", "log", "-1", "--format=%ct").Output()
		if err != nil {
			return time.Time{}, nil
		}
		text = string(bytes.TrimSpace(out))
	}
	sec, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil {
		return time.Time{}, errs.E(errs.Invalid, "read SOURCE_DATE_EPOCH", "%w", err).WithField("SOURCE_DATE_EPOCH")
	}
	return time.Unix(sec, 0), nil
}
