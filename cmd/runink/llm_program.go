package main

import (
	"cmp"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/llmhost"
)

// serverFlags holds the flags of `runink llm provider put NAME -- PROGRAM`.
type serverFlags struct {
	job                programFlags
	port               uint16
	path               string
	idle, startTimeout time.Duration
	alwaysOn           bool
}

func (f *serverFlags) add(c *cobra.Command) {
	f.job.addJobFlags(c)
	fl := c.Flags()
	fl.Uint16Var(&f.port, "port", 0, "port on 127.0.0.1 that the program listens on")
	fl.StringVar(&f.path, "path", llmhost.DefaultPath, "base path of the program's API (the part before /chat/completions)")
	fl.DurationVar(&f.idle, "idle", llmhost.DefaultIdle, "idle time after which the program is stopped")
	fl.BoolVar(&f.alwaysOn, "always-on", false, "keep the program running even when no step needs it")
	fl.DurationVar(&f.startTimeout, "start-timeout", llmhost.DefaultStartTimeout, "time that a run waits for the program to be scheduled, and then to start listening")
}

// checkProviderArgs requires a name and either a URL or a program. It rejects program flags with a URL, and URL
// flags with a program.
func checkProviderArgs(c *cobra.Command, args []string) error {
	isSet := c.Flags().Changed
	if c.ArgsLenAtDash() == 1 && len(args) > 1 {
		switch {
		case isSet("url") || isSet("ca"):
			return badUsage(c, "--url and --ca cannot be used with a program")
		case isSet("idle") && isSet("always-on"):
			return badUsage(c, "--idle and --always-on are mutually exclusive")
		}
		return nil
	}
	if len(args) != 1 || !isSet("url") {
		return badUsage(c, "expected one NAME and either --url or -- PROGRAM")
	}
	for name := range strings.FieldsSeq(jobFlagNames + " port path idle always-on start-timeout") {
		if isSet(name) {
			return badUsage(c, "--%s requires a program after --", name)
		}
	}
	return nil
}

func (f *serverFlags) program(c command, req *v1.PutLLMProviderRequest, args []string) (*v1.LLMProgram, error) {
	switch {
	case f.port < 1024:
		return nil, badUsage(c, "a program requires --port, set to its listening port (1024 to 65535)")
	case f.idle < 0 || f.startTimeout <= 0:
		return nil, badUsage(c, "--idle must not be negative, and --start-timeout must be positive")
	}
	f.job.nodes, f.job.name = 1, "llm-"+req.Name
	spec, specErr := f.job.spec(c, req.Herd, args[0])
	script, err := f.job.script(args, false, false)
	return &v1.LLMProgram{
		Spec: spec, Script: script, Port: uint32(f.port), Path: f.path,
		Idle: durationpb.New(f.idle), AlwaysOn: f.alwaysOn, StartTimeout: durationpb.New(f.startTimeout),
	}, cmp.Or(specErr, err)
}
