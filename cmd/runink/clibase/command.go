package clibase

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/runink/runink/internal/errs"
)

// NewRoot returns the root command without any subcommands.
func NewRoot() *cobra.Command {
	root := &cobra.Command{
		Use:   "runink",
		Short: "Run batch jobs (Slurm job scripts) and batch and streaming pipelines on bare metal",
		Long: `Runink runs batch jobs (Slurm job scripts) and batch and streaming pipelines on a bare-metal cluster.

A pipeline is a .dsl file whose steps are SQL queries, built-in operators, or Go or Python
functions. Write and test it locally, then submit it to a cluster:

  runink check flights.dsl
  runink run flights.dsl --herd analytics

Submit batch jobs with the Slurm commands, such as sbatch, or with "runink run -- PROGRAM".`,
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error { return BadUsage(c, "%w", err) })
	return root
}

// BadUsage returns an error about the arguments of c, with a hint at its help.
func BadUsage(c interface{ CommandPath() string }, format string, args ...any) *errs.Error {
	return errs.E(errs.Invalid, c.CommandPath(), format, args...).WithHint("see `%s --help`", c.CommandPath())
}

// EnforceUsage turns invalid arguments to c and its subcommands into usage errors. By default, cobra responds to an
// unknown subcommand by printing the parent's help and exiting successfully.
func EnforceUsage(c *cobra.Command) {
	if check := c.Args; check != nil {
		c.Args = func(c *cobra.Command, args []string) error {
			err := check(c, args)
			if _, isRuninkError := errors.AsType[*errs.Error](err); err == nil || isRuninkError {
				return err
			}
			return BadUsage(c, "%w", err)
		}
	}
	if c.HasSubCommands() && !c.Runnable() {
		c.Args = cobra.ArbitraryArgs // let RunE below report the unknown subcommand
		c.DisableFlagsInUseLine = true
		c.SuggestionsMinimumDistance = 2 // cobra's default, which it applies only to its own suggestions
		c.RunE = func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return c.Help()
			}
			e := BadUsage(c, "unknown command %q", args[0])
			if suggestions := c.SuggestionsFor(args[0]); len(suggestions) > 0 {
				return e.WithHint("did you mean `%s %s`?", c.CommandPath(), suggestions[0])
			}
			return e
		}
	}
	for _, sub := range c.Commands() {
		EnforceUsage(sub)
	}
}

// WithContext returns a copy of c for work that can be cancelled without ending the command.
func WithContext(ctx context.Context, c *cobra.Command) *cobra.Command {
	scoped := *c
	scoped.SetContext(ctx)
	return &scoped
}
