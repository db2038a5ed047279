package slurm

import (
	"context"

	"github.com/runink/runink/internal/slurm/cmdline"
)

// scrontabCommand refuses by name, so that a user learns what to do instead.
func scrontabCommand() command {
	const hint = "call sbatch from cron on a submit host, or let the job submit itself again with --begin"
	return command{
		usage:   "[OPTION]... [FILE]\nNot supported: " + hint,
		options: cmdline.Syntax{Supported: `edit|e list|l remove|r user|u= verbose|v help|h`},
		run: func(*process, context.Context, *options, []string) error {
			return cmdline.Unsupported("scrontab").WithHint(hint)
		},
	}
}
