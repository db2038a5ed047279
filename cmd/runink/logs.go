package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/logsearch"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/units"
)

func newLogsCmd() *cobra.Command {
	req := &v1.RunLogsRequest{}
	var search string
	var isRegexp bool
	c := &cobra.Command{
		Use:   "logs RUN [SLICE]",
		Short: "Print the logs of a run",
		Long: `Print the standard output and standard error of a run's slices. Unless you specify a slice, each line is
prefixed with its slice name. With -f, follow the logs until the run finishes, across region restarts.

The last 8 MiB of each stream are kept for as long as the run is. If a slice wrote more, a message on
standard error reports how much was discarded.

With --search, print only the lines that contain the given text (case-insensitive), from all attempts of
all slices. --search also works with -f.`,
		Example: `  runink logs -f 1hkz3v0c8q2m4x7a
  runink logs 1hkz3v0c8q2m4x7a join-airport`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 0 || len(args) > 2 {
				return badUsage(c, "expected RUN [SLICE], got %d argument(s)", len(args))
			}
			return nil
		},
		RunE: withAPI(func(c *clusterCmd) error {
			req.Id = c.args[0]
			if len(c.args) == 2 {
				req.Slice = c.args[1]
			}
			pattern, err := logsearch.Compile(search, isRegexp)
			if err != nil {
				return err
			}
			req.AllAttempts = req.AllAttempts || pattern != nil
			return copyLogs(c, v1.NewRunServiceClient(c), req, pattern, clibase.IsTerminal(c.OutOrStdout()) && clibase.IsTerminal(c.ErrOrStderr()))
		}),
	}
	addClientFlags(c)
	c.Flags().BoolVarP(&req.Follow, "follow", "f", false, "follow the logs until the run finishes")
	c.Flags().Uint64Var(&req.Epoch, "epoch", 0, "attempt to show (default: the latest)")
	c.Flags().BoolVarP(&req.AllAttempts, "all", "a", false, "show all attempts")
	c.Flags().StringVarP(&search, "search", "s", "", "only lines that contain `TEXT`")
	c.Flags().BoolVar(&isRegexp, "regexp", false, "interpret --search as a regular expression (RE2)")
	return c
}

// logStream tracks one output stream of one slice attempt: how much has been printed, and any incomplete last line.
type logStream struct {
	offset  int64
	partial []byte
	prefix  string
	pattern *logsearch.Pattern
	found   *bool // set when a line is printed
}

// copyLogs prints logs until the server ends the stream. After a leader change it reconnects, resumes at the
// attempts that it was reading, and skips output that it has already printed. If interactive is set, it prints a
// note when the logs are empty.
func copyLogs(c command, api v1.RunServiceClient, req *v1.RunLogsRequest, pattern *logsearch.Pattern, interactive bool) error {
	streams := map[logKey]*logStream{}
	out, found := c.OutOrStdout(), false
	for failures := 0; ; failures++ {
		req.From = resumeEpochs(streams)
		s, err := api.Logs(c.Context(), req)
		for err == nil {
			var chunk *v1.RunLogChunk
			if chunk, err = s.Recv(); err != nil {
				break
			}
			failures = 0
			key := logKey{chunk.Slice, chunk.Stream, chunk.Epoch}
			st := streams[key]
			if st == nil {
				st = &logStream{prefix: logPrefix(req, chunk), pattern: pattern, found: &found}
				streams[key] = st
			}
			if gap := chunk.Offset - st.offset; gap > 0 {
				if err := st.end(out); err != nil {
					return err
				}
				eprintLine(c, gapMessage(chunk, st.offset, gap))
			}
			if err := st.print(out, chunk); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) || c.Context().Err() != nil {
			for _, st := range streams {
				if err := st.end(out); err != nil {
					return err
				}
			}
			if interactive && len(streams) == 0 && c.Context().Err() == nil {
				eprintLine(c, noLogsMessage(req))
			} else if interactive && !found && pattern != nil && c.Context().Err() == nil {
				eprintf(c, "no matching lines\n")
			}
			return nil
		}
		limit := 3
		if req.Follow {
			limit = 20
		}
		if failures > limit || !errors.Is(err, errs.Unavailable) {
			return err
		}
		if err := retry.Sleep(c.Context(), 300*time.Millisecond); err != nil {
			return nil
		}
	}
}

// logPrefix returns the prefix that identifies a line's source, or "" if the request selects only one source.
func logPrefix(req *v1.RunLogsRequest, c *v1.RunLogChunk) string {
	switch {
	case req.AllAttempts:
		return logsearch.Label(c.Slice, c.Epoch) + " | "
	case req.Slice == "":
		return c.Slice + " | "
	}
	return ""
}

// logKey identifies one stream of one slice attempt.
type logKey struct {
	slice, stream string
	epoch         uint64
}

// resumeEpochs returns, for each slice, the attempt from which to resume after a reconnect. That is the latest
// attempt that both stdout and stderr have reached. If only one stream has had output, the position of the other
// stream is unknown, so the slice resumes from the first attempt that was seen. Resuming too early is harmless,
// because output that was already printed is skipped.
func resumeEpochs(streams map[logKey]*logStream) map[string]uint64 {
	type span struct{ first, last uint64 }
	seen := map[string]map[string]span{} // by slice and stream
	for k := range streams {
		byStream := mapsx.Inner(seen, k.slice)
		s, ok := byStream[k.stream]
		if !ok {
			s = span{k.epoch, k.epoch}
		}
		byStream[k.stream] = span{min(s.first, k.epoch), max(s.last, k.epoch)}
	}
	epochs := map[string]uint64{}
	for slice, byStream := range seen {
		for _, s := range byStream {
			epoch := s.last
			if len(byStream) == 1 {
				epoch = s.first
			}
			if earliest, ok := epochs[slice]; !ok || epoch < earliest {
				epochs[slice] = epoch
			}
		}
	}
	return epochs
}

// noLogsMessage returns the message for a request that matched no output.
func noLogsMessage(req *v1.RunLogsRequest) string {
	message, attemptSuffix := "no slice of run "+req.Id+" has written anything", ""
	if req.Slice != "" {
		message = "slice " + req.Slice + " of run " + req.Id + " has not written anything"
	}
	if req.Epoch != 0 {
		attemptSuffix = fmt.Sprintf(" in attempt %d", req.Epoch)
	}
	return message + attemptSuffix
}

// gapMessage returns the message that tells the user how many bytes of a stream were discarded between the printed
// output and the next chunk.
func gapMessage(c *v1.RunLogChunk, printed, gap int64) string {
	position := "the first "
	if printed > 0 {
		position = "the next "
	}
	return fmt.Sprintf("%s of slice %s: %s%sB were discarded; the start of the next line may be missing", c.Stream, c.Slice, position, units.Size(gap))
}

// end prints the incomplete last line, if any.
func (l *logStream) end(w io.Writer) error {
	if len(l.partial) == 0 {
		return nil
	}
	return l.flush(w)
}

// flush prints the current line if it matches.
func (l *logStream) flush(w io.Writer) error {
	line := l.partial
	l.partial = l.partial[:0]
	if !l.pattern.Match(line) {
		return nil
	}
	*l.found = true
	return clibase.WriteLog(w, append(append([]byte(l.prefix), line...), '\n'))
}

// print writes the part of a chunk that has not been printed yet.
func (l *logStream) print(w io.Writer, c *v1.RunLogChunk) error {
	data, offset := c.Data, c.Offset
	if skip := l.offset - offset; skip > 0 {
		if skip >= int64(len(data)) {
			return nil
		}
		data, offset = data[skip:], l.offset
	}
	l.offset = offset + int64(len(data))
	for line := range bytes.Lines(data) {
		text, complete := bytes.CutSuffix(line, []byte("\n"))
		l.partial = append(l.partial, text...)
		if complete {
			if err := l.flush(w); err != nil {
				return err
			}
		}
	}
	return nil
}
