package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/buildinfo"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/units"
)

func newReplayCmd() *cobra.Command {
	var last int32
	var save string
	c := &cobra.Command{
		Use:   "replay [FILE]",
		Short: "Replay recorded scheduling decisions and compare the results",
		Long: `Fetch the placement decisions that the leader has recorded, each with the scheduler's full input, rerun
them locally, and report whether the results match. The scheduler is a pure function, so a different
result indicates a bug or a different version. The exit code is 1 if any result differs.

--save writes the fetched decisions to a file as JSON lines. Pass that FILE to replay it without a
cluster. A leader keeps only the decisions that it has made since it became leader.`,
		Example: `  runink replay --last 10
  runink replay --save decisions.jsonl
  runink replay decisions.jsonl -o json`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if last < 0 || last > 1000 {
				return errs.E(errs.Invalid, "replay", "%d is not between 0 and 1000", last).WithField("--last").WithHint("use 0 for all recorded decisions")
			}
			if len(args) == 1 {
				if save != "" {
					return errs.E(errs.Invalid, "replay", "cannot be combined with FILE").WithField("--save").WithHint("omit either FILE or --save")
				}
				return replayFile(c, args[0], int(last))
			}
			return withAPI(func(c *clusterCmd) error {
				return replayCluster(c, last, save)
			})(c, args)
		},
	}
	addClientFlags(c)
	addOutputFlag(c)
	c.Flags().Int32Var(&last, "last", 0, "number of most recent decisions to replay (default: all)")
	c.Flags().StringVar(&save, "save", "", "file in which to save the fetched decisions")
	return c
}

func replayFile(c *cobra.Command, path string, last int) error {
	f, err := os.Open(path)
	if err != nil {
		return errs.E(errs.NotFound, "replay", "%w", err).WithField("FILE").WithHint("create a file with `runink replay --save FILE`, or omit FILE to fetch decisions from the cluster")
	}
	defer f.Close()
	all, err := readDecisions(f, path)
	if err != nil {
		return err
	}
	if last > 0 && len(all) > last {
		all = all[len(all)-last:]
	}
	return replayDecisions(c, all)
}

func replayCluster(c *clusterCmd, last int32, save string) error {
	stream, err := v1.NewSchedulerServiceClient(c).Decisions(c.Context(), &v1.DecisionsRequest{Last: last})
	if err != nil {
		return err
	}
	var in io.Reader = &chunkReader{next: func() ([]byte, error) {
		m, err := stream.Recv()
		return m.GetData(), err
	}}
	name := "the leader's response"
	if save != "" {
		if err := saveAs(save, in); err != nil {
			return err
		}
		f, err := os.Open(save)
		if err != nil {
			return errs.E(errs.Internal, "replay", "%w", err).WithField("--save")
		}
		defer f.Close()
		in, name = f, save
	}
	all, err := readDecisions(in, name)
	if err != nil {
		return err
	}
	return replayDecisions(c, all)
}

// chunkReader is an io.Reader over a stream of messages.
type chunkReader struct {
	next   func() ([]byte, error)
	unread []byte
}

func (r *chunkReader) Read(p []byte) (int, error) {
	for len(r.unread) == 0 {
		var err error
		if r.unread, err = r.next(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// saveAs writes a file atomically.
func saveAs(path string, in io.Reader) error {
	const op = "replay"
	f, err := fsx.CreatePart(path)
	if err != nil {
		return errs.E(errs.Invalid, op, "%w", err).WithField("--save")
	}
	defer f.Discard()
	if _, err := io.Copy(f, in); err != nil {
		return errs.Wrap(op, err)
	}
	if err := f.Commit(); err != nil {
		kind := errs.Exhausted
		if _, ok := errors.AsType[*os.LinkError](err); ok {
			kind = errs.Internal
		}
		return errs.E(kind, op, "%w", err).WithField("--save")
	}
	return nil
}

// maxDecision is the size limit for one line of a decisions file, in bytes.
const maxDecision = 256 << 20

// readDecisions reads one JSON decision per line and validates that each can be replayed.
func readDecisions(in io.Reader, name string) ([]*scheduler.Decision, error) {
	const op = "read decisions"
	lines := bufio.NewScanner(in)
	lines.Buffer(make([]byte, 0, 64<<10), maxDecision)
	var all []*scheduler.Decision
	for n := 1; lines.Scan(); n++ {
		d := &scheduler.Decision{}
		err := json.Unmarshal(lines.Bytes(), d)
		if err == nil {
			err = d.Check()
		}
		if err != nil {
			return nil, errs.E(errs.Invalid, op, "%w", err).At(fmt.Sprintf("%s:%d", name, n)).
				WithHint("specify a file written by `runink replay --save FILE`")
		}
		all = append(all, d)
	}
	if err := lines.Err(); errors.Is(err, bufio.ErrTooLong) {
		return nil, errs.E(errs.Invalid, op, "a line is longer than %s", units.Size(maxDecision)).At(fmt.Sprintf("%s:%d", name, len(all)+1))
	} else if err != nil {
		return nil, errs.Wrap(op, err)
	}
	return all, nil
}

// replayResult is the result of replaying one decision.
type replayResult struct {
	Seq         uint64       `json:"seq"`
	Time        time.Time    `json:"time"`
	Version     string       `json:"version"`
	Regions     int          `json:"regions"`
	Placed      int          `json:"placed"`
	Waiting     int          `json:"waiting"`
	Equal       bool         `json:"equal"`
	Differences []difference `json:"differences,omitempty"`
}

type difference struct {
	Run      string `json:"run"`
	Region   int    `json:"region"`
	Recorded string `json:"recorded"`
	Now      string `json:"now"`
}

// replayDecisions replays the decisions and prints the results. It returns an error if any result differs.
func replayDecisions(c command, all []*scheduler.Decision) error {
	out := struct {
		Decisions []replayResult `json:"decisions"`
		Different int            `json:"different"`
	}{Decisions: []replayResult{}}
	version := ""
	for _, d := range all {
		v := replayResult{Seq: d.Seq, Time: d.Time, Version: d.Version, Regions: len(d.Groups), Placed: len(d.Placed), Waiting: len(d.Unplaced)}
		for _, x := range d.Replay() {
			v.Differences = append(v.Differences, difference(x))
		}
		v.Equal = len(v.Differences) == 0
		if !v.Equal {
			out.Different++
			version = d.Version
		}
		out.Decisions = append(out.Decisions, v)
	}
	if err := emitJSON(c, out, func(w io.Writer) {
		if len(all) == 0 {
			fmt.Fprintln(w, "no decisions recorded: the current leader has not placed anything yet")
			return
		}
		row(w, "SEQ", "TIME", "REGIONS", "PLACED", "WAITING", "AGAIN")
		for _, v := range out.Decisions {
			verdict := "equal"
			if !v.Equal {
				verdict = "DIFFERS"
			}
			row(w, v.Seq, v.Time.Local().Format(time.DateTime), v.Regions, v.Placed, v.Waiting, verdict)
		}
		for _, v := range out.Decisions {
			for _, d := range v.Differences {
				fmt.Fprintf(w, "decision %d, run %s, region %d\n  recorded: %s\n  now:      %s\n", v.Seq, d.Run, d.Region, cmp.Or(d.Recorded, "nothing"), cmp.Or(d.Now, "nothing"))
			}
		}
	}); err != nil {
		return err
	}
	if out.Different == 0 {
		return nil
	}
	e := errs.E(errs.Internal, "replay", "%d of %d decisions differ", out.Different, len(all))
	if localVersion := buildinfo.Read().Version; version != localVersion {
		return e.WithHint("the decisions were made by version %s, but this is %s; replay them with the version that made them", version, localVersion)
	}
	return e.WithHint("the same input must produce the same result; save it with `runink replay --save FILE` and report a bug")
}
