package pid1

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
)

const (
	logTerminal, pageTerminal = 1, 2
	vtActivate                = 0x5606 // linux/vt.h

	pageWarnings = 5
	// labelWidth leaves enough space for a fingerprint on an 80-column line.
	labelWidth = 9
	// repaintInterval is how often the status page is redrawn. It limits how long a kernel message can obscure the
	// page.
	repaintInterval = 30 * time.Second
)

// Colours of the status page, as ECMA-48 SGR parameters.
const (
	plain, title       = "0", "1;37;44"
	green, yellow, red = "1;32", "1;33", "1;31"
)

// pageRow is one labelled entry on the status page. Long text is wrapped.
type pageRow struct{ label, text, colour string }

// recordWarning saves a line for the status page if it is a warning or an error from PID 1 or a component.
func (c *console) recordWarning(line string) {
	for _, level := range []string{"runink: WARN ", "runink: ERROR ", " level=WARN msg=", " level=ERROR msg="} {
		if _, text, ok := strings.Cut(line, level); ok {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.warnings = append([]string{time.Now().UTC().Format("Jan 2 15:04 ") + text}, c.warnings[:min(len(c.warnings), pageWarnings-1)]...)
			return
		}
	}
}

// showStatusPage displays a summary of the node on the screen until ctx is done. The log continues on the first
// virtual terminal.
func (m *machine) showStatusPage(ctx context.Context) {
	if !m.hasScreen {
		return
	}
	if err := m.paintStatusPage(ctx); err != nil {
		m.log.Warn("cannot show the status page", "err", err)
	}
}

func (m *machine) paintStatusPage(ctx context.Context) (err error) {
	tty, err := os.OpenFile(fmt.Sprint("/dev/tty", pageTerminal), os.O_WRONLY|unix.O_NOCTTY, 0)
	if err != nil {
		return err
	}
	defer tty.Close()
	fd := int(tty.Fd())
	// With all termios flags cleared, key presses are not echoed and cannot pause the output.
	if err := errors.Join(unix.IoctlSetTermios(fd, unix.TCSETS, &unix.Termios{}), unix.IoctlSetInt(fd, vtActivate, pageTerminal)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unix.IoctlSetInt(fd, vtActivate, logTerminal)) }()
	var lastPage string
	var paintedAt time.Time
	for {
		size, err := unix.IoctlGetWinsize(fd, unix.TIOCGWINSZ)
		if err != nil {
			return err
		}
		if page := renderPage(m.pageRows(nodecfg.StatusDir, nodecfg.NetFile), int(size.Col), int(size.Row)); page != lastPage || time.Since(paintedAt) > repaintInterval {
			if _, err := tty.WriteString(page); err != nil {
				return err
			}
			lastPage, paintedAt = page, time.Now()
		}
		if retry.Sleep(ctx, 2*time.Second) != nil {
			return nil
		}
	}
}

// pageRows returns the rows of the status page, most important first, because a small screen cuts off the last rows.
func (m *machine) pageRows(statusDir, netFile string) []pageRow {
	var ready, addresses []string
	var problems []pageRow
	details := map[string]string{"image": m.image.Version, "state": m.state}
	files, _ := filepath.Glob(nodecfg.StatusFile(statusDir, "*")) // Glob fails only on a malformed pattern
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".json")
		s, err := nodecfg.ReadStatus(statusDir, name)
		if err != nil {
			s = nodecfg.Status{State: nodecfg.StateFailed, Message: err.Error()}
		}
		maps.Copy(details, s.Detail)
		if name == nodecfg.DiskStatus && s.State == nodecfg.StateReady {
			details["state"] += ", " + s.Message
		}
		if s.State == nodecfg.StateReady {
			ready = append(ready, name)
			if name == nodecfg.HealthStatus && s.Message != "" {
				problems = append(problems, pageRow{name, s.Message, yellow})
			}
			continue
		}
		colour := yellow
		if s.State == nodecfg.StateFailed {
			colour = red
		}
		problems = append(problems, pageRow{name, string(s.State) + ": " + s.Message, colour})
		if s.Hint != "" {
			problems = append(problems, pageRow{"", "what to do: " + s.Hint, plain})
		}
	}
	if net, err := nodecfg.LoadNet(netFile); err == nil { // watchStatus reports read errors
		addresses = globalAddresses(net)
	}
	details["key"] = details[nodecfg.DetailFingerprint]
	rows := append([]pageRow{
		{"Runink", fmt.Sprintf("%s, %s of cluster %s", cmp.Or(m.cfg.Node, "no name yet"), m.cfg.Role, m.cfg.Cluster), title},
		{},
		{"ready", cmp.Or(strings.Join(ready, ", "), "-"), green},
	}, problems...)
	rows = append(rows, pageRow{}, pageRow{"address", cmp.Or(strings.Join(addresses, " "), "none"), plain})
	for _, name := range []string{"key", nodecfg.DetailTPM, nodecfg.DetailLeader, "image", "state", nodecfg.DetailSystems, nodecfg.DetailExtensions} {
		if details[name] != "" {
			rows = append(rows, pageRow{name, details[name], plain})
		}
	}
	rows = append(rows, pageRow{"log", "Alt-F1 shows the log, Alt-F2 returns to this page", plain}, pageRow{})
	m.con.mu.Lock()
	defer m.con.mu.Unlock()
	for _, w := range m.con.warnings {
		rows = append(rows, pageRow{"warning", w, plain})
	}
	return rows
}

// renderPage returns the text and escape sequences that redraw the whole screen with the given rows.
func renderPage(rows []pageRow, width, height int) string {
	var out strings.Builder
	out.WriteString("\x1b[?25l") // hide the cursor
	textWidth, y := max(width-labelWidth, 1), 1
	for _, r := range append(rows, make([]pageRow, height)...) {
		text := []rune(printable(strings.Join(strings.Fields(r.text), " ")))
		for first := true; (first || len(text) > 0) && y <= height; first, r.label, y = false, "", y+1 {
			n := min(len(text), textWidth)
			for i := n; n < len(text) && i > 0; i-- {
				if text[i] == ' ' {
					n = i
					break
				}
			}
			fmt.Fprintf(&out, "\x1b[%dH\x1b[%sm\x1b[K%-*.*s%s\x1b[m", y, r.colour, labelWidth, labelWidth-1, r.label, string(text[:n]))
			text = []rune(strings.TrimPrefix(string(text[n:]), " "))
		}
	}
	return out.String()
}
