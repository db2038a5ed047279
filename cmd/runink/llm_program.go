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

// serverFlags are the flags of `runink llm provider put NAME -- PROGRAM`.
type serverFlags struct {
	job                programFlags
	port               uint16
	path               string
	idle, startTimeout time.Duration
	alwaysOn           bool
}

func (f *serverFlags) add(c *cobra.Command) {
	f.job.addNeeds(c)
	fl := c.Flags()
	fl.Uint16Var(&f.port, "port", 0, "the port on which a program listens at 127.0.0.1")
	fl.StringVar(&f.path, "path", llmhost.DefaultPath, "what stands before /chat/completions in a program's URLs")
	fl.DurationVar(&f.idle, "idle", llmhost.DefaultIdle, "stop a program when no step has needed it for so long")
	fl.BoolVar(&f.alwaysOn, "always-on", false, "keep a program running also when no step needs it")
	fl.DurationVar(&f.startTimeout, "start-timeout", llmhost.DefaultStartTimeout, "how long a run waits for a program to get a node, and then to listen")
}

// checkProviderArgs wants a name, and either a URL or a program with the flags for it.
func checkProviderArgs(c *cobra.Command, args []string) error {
	given := c.Flags().Changed
	if c.ArgsLenAtDash() == 1 && len(args) > 1 {
		switch {
		case given("url") || given("ca"):
			return badUsage(c, "--url and --ca are for a provider without a program")
		case given("idle") && given("always-on"):
			return badUsage(c, "--idle and --always-on exclude each other")
		}
		return nil
	}
	if len(args) != 1 || !given("url") {
		return badUsage(c, "it takes one NAME, and either --url or -- and a PROGRAM")
	}
	for name := range strings.FieldsSeq(needsFlags + " port path idle always-on start-timeout") {
		if given(name) {
			return badUsage(c, "--%s is for a program after --", name)
		}
	}
	return nil
}

func (f *serverFlags) program(c *cobra.Command, req *v1.PutLLMProviderRequest, args []string) (*v1.LLMProgram, error) {
	switch {
	case f.port < 1024:
		return nil, badUsage(c, "a program needs --port with the port on which it listens, from 1024 to 65535")
	case f.idle < 0 || f.startTimeout <= 0:
		return nil, badUsage(c, "--idle must not be negative, and --start-timeout must be above 0")
	}
	f.job.nodes, f.job.name = 1, "llm-"+req.Name
	spec, specErr := f.job.spec(c, req.Herd, args[0])
	script, err := f.job.script(args, false, false)
	return &v1.LLMProgram{
		Spec: spec, Script: script, Port: uint32(f.port), Path: f.path,
		Idle: durationpb.New(f.idle), AlwaysOn: f.alwaysOn, StartTimeout: durationpb.New(f.startTimeout),
	}, cmp.Or(specErr, err)
}
