package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/health"
	"github.com/runink/runink/internal/overview"
)

// topRefreshTimeout is how long a refresh may take before the screen is marked as out of date.
const topRefreshTimeout = 10 * time.Second

// refresh redraws the terminal until ctx is done. It keeps showing the last view while the control plane is
// unavailable.
func (t *top) refresh(ctx context.Context, w io.Writer, view *topView, interval time.Duration) error {
	resized := make(chan os.Signal, 1)
	signal.Notify(resized, unix.SIGWINCH)
	defer signal.Stop(resized)
	clibase.WriteControl(w, "\x1b[?1049h\x1b[?7l") // switch to the alternate screen and disable line wrap
	defer clibase.WriteControl(w, "\x1b[?7h\x1b[?1049l")
	status := "Press Ctrl-C to quit."
	for {
		width, height := windowSize(w)
		lines, err := view.fit(height - 1)
		if err != nil {
			return err
		}
		lines = append(lines, "As of "+view.at.Format(time.TimeOnly)+". "+status)
		for i, line := range lines {
			text := []rune(sanitize(line))
			if len(text) > width {
				text = append(text[:width-1], '…')
			}
			lines[i] = "\x1b[K" + string(text)
		}
		clibase.WriteControl(w, "\x1b[H%s\x1b[J", strings.Join(lines, "\n"))
		select {
		case <-ctx.Done():
			return nil
		case <-resized:
			continue
		case <-time.After(interval):
		}
		readCtx, cancel := context.WithTimeout(ctx, topRefreshTimeout)
		nextView, err := t.read(readCtx)
		cancel()
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			view, status = nextView, "Press Ctrl-C to quit."
		case errors.Is(err, errs.Unavailable), errors.Is(err, errs.Timeout):
			status = "OUT OF DATE: " + err.Error()
		default:
			return err
		}
	}
}

// windowSize returns the terminal's size, or 80 by 24 if the terminal does not report one, as on a serial line.
func windowSize(w io.Writer) (width, height int) {
	if f, ok := clibase.RawWriter(w).(*os.File); ok {
		if s, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ); err == nil && s.Col > 0 && s.Row > 1 {
			return int(s.Col), int(s.Row)
		}
	}
	return 80, 24
}

// fit renders the view in at most height lines, truncating the longest tables first.
func (v *topView) fit(height int) ([]string, error) {
	for rows := height; ; rows-- {
		var b strings.Builder
		w := newTableWriter(&b)
		v.print(w, rows)
		if err := w.Flush(); err != nil {
			return nil, err
		}
		text := strings.TrimSuffix(b.String(), "\n")
		if rows == 1 {
			text = strings.ReplaceAll(text, "\n\n", "\n")
		}
		lines := strings.Split(text, "\n")
		if len(lines) <= height {
			return lines, nil
		}
		if rows == 1 {
			return append(lines[:height-1], "… enlarge the window, or select sections: runink top events audit"), nil
		}
	}
}

// print writes the view to a tabwriter, with at most limit rows per table. If limit is 0, it writes all rows and
// their notes.
func (v *topView) print(w io.Writer, limit int) {
	facts := overview.Summary(v.cluster)
	var summary []string
	for _, f := range facts {
		summary = append(summary, f.Name+": "+f.Value)
	}
	row(w, strings.Join(summary, "  "))
	for _, p := range health.VotersAway(v.cluster) {
		row(w, "! "+p.Reason)
	}
	for _, s := range v.sections {
		fmt.Fprintln(w)
		s.print(w, limit)
	}
}

func (s *topSection) print(w io.Writer, limit int) {
	title, rows := "== "+s.name, s.Rows
	if limit > 0 && len(rows) > limit {
		title, rows = fmt.Sprintf("%s (%d of %d)", title, limit, len(rows)), rows[:limit]
	}
	if s.truncated {
		title += "; increase --limit to see more"
	}
	if len(rows) == 0 {
		row(w, title+": "+s.Empty)
		return
	}
	row(w, title)
	var cells []any
	for _, c := range s.Columns {
		cells = append(cells, strings.ToUpper(c.Title))
	}
	row(w, cells...)
	for _, r := range rows {
		for i, c := range r.Cells {
			cells[i] = cmp.Or(c.Text, formatTime(c.Time))
			if c.Tone >= overview.Warning {
				cells[i] = c.Text + " !"
			}
		}
		row(w, cells...)
	}
	for _, r := range rows {
		for _, p := range r.Problems {
			row(w, "! "+r.Cells[0].Text+": "+p)
		}
		if limit == 0 {
			for _, note := range r.Notes {
				row(w, "  "+r.Cells[0].Text+": "+note)
			}
		}
	}
}
