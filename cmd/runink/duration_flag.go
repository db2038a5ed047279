package main

import (
	"errors"
	"math"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/runink/runink/internal/slurm/cmdline"
)

// durationFlag is like pflag's duration. It also accepts days, as configuration files have them, and Slurm's notation.
type durationFlag time.Duration

func durationVar(f *pflag.FlagSet, d *time.Duration, name, usage string) {
	f.Var((*durationFlag)(d), name, usage)
}

func (*durationFlag) Type() string { return "duration" }

func (d *durationFlag) String() string {
	if *d == 0 { // The help omits this default.
		return "0"
	}
	return time.Duration(*d).String()
}

func (d *durationFlag) Set(text string) error {
	if parsed, err := time.ParseDuration(text); err == nil {
		*d = durationFlag(parsed)
		return nil
	}
	if days, ok := strings.CutSuffix(text, "d"); ok {
		text = days + "-0"
	}
	seconds, err := cmdline.ParseSeconds(text)
	isBare := !strings.ContainsAny(text, "-:") // Slurm would take minutes, and a configuration file seconds.
	if err != nil || isBare || seconds > math.MaxInt64/int64(time.Second) {
		return errors.New("expected a duration such as 90m, 12h, 5d or 5-00:00:00")
	}
	*d = durationFlag(time.Duration(seconds) * time.Second)
	return nil
}
