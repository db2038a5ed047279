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

	"github.com/runink/runink/internal/nodecfg"
)

const (
	logTerminal, pageTerminal = 1, 2
	vtActivate                = 0x5606 // linux/vt.h

	pageWarnings = 5
	// labelWidth leaves room for a fingerprint on a line of 80 characters.
	labelWidth = 9
	// repaintEvery is how long a message of the kernel can cover the page.
	repaintEvery = 30 * time.Second
)

// The colours of the page, as parameters of ECMA-48's SGR.
const (
	plain, title       = "0", "1;37;44"
	green, yellow, red = "1;32", "1;33", "1;31"
)

// pageRow is one fact of the page. Its text is wrapped.
type pageRow struct{ label, text, colour string }

// noteWarning keeps a line for the page if it is a warning or an error, of PID 1 or of a component.
func (c *console) noteWarning(line string) {
	for _, level := range []string{"runink: WARN ", "runink: ERROR ", " level=WARN msg=", " level=ERROR msg="} {
		if _, text, ok := strings.Cut(line, level); ok {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.warnings = append([]string{time.Now().UTC().Format("Jan 2 15:04 ") + text}, c.warnings[:min(len(c.warnings), pageWarnings-1)]...)
			return
		}
	}
}

// showPage keeps a summary of the node on the screen until ctx ends. The log goes on behind it, on the first terminal.
func (m *machine) showPage(ctx context.Context) {
	if !m.screen {
		return
	}
	if err := m.paint(ctx); err != nil {
		m.log.Warn("the screen has no page", "err", err)
	}
}

func (m *machine) paint(ctx context.Context) (err error) {
	tty, err := os.OpenFile(fmt.Sprint("/dev/tty", pageTerminal), os.O_WRONLY|unix.O_NOCTTY, 0)
	if err != nil {
		return err
	}
	defer tty.Close()
	fd := int(tty.Fd())
	// Without flags, keys are not echoed and do not stop the output.
	if err := errors.Join(unix.IoctlSetTermios(fd, unix.TCSETS, &unix.Termios{}), unix.IoctlSetInt(fd, vtActivate, pageTerminal)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unix.IoctlSetInt(fd, vtActivate, logTerminal)) }()
	var shown string
	var at time.Time
	for {
		size, err := unix.IoctlGetWinsize(fd, unix.TIOCGWINSZ)
		if err != nil {
			return err
		}
		if page := layOut(m.pageRows(nodecfg.StatusDir, nodecfg.NetFile), int(size.Col), int(size.Row)); page != shown || time.Since(at) > repaintEvery {
			if _, err := tty.WriteString(page); err != nil {
				return err
			}
			shown, at = page, time.Now()
		}
		select {
		case <-time.After(2 * time.Second):
		case <-ctx.Done():
			return nil
		}
	}
}

// pageRows returns the page with the most important rows first, because a small screen cuts off the rest.
func (m *machine) pageRows(statusDir, netFile string) []pageRow {
	var ready, addresses []string
	var troubles []pageRow
	facts := map[string]string{"image": m.image.Version, "state": m.state}
	files, _ := filepath.Glob(nodecfg.StatusFile(statusDir, "*")) // it fails only for a bad pattern
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".json")
		s, err := nodecfg.ReadStatus(statusDir, name)
		if err != nil {
			s = nodecfg.Status{State: nodecfg.StateFailed, Message: err.Error()}
		}
		maps.Copy(facts, s.Detail)
		if name == nodecfg.DiskStatus && s.State == nodecfg.StateReady {
			facts["state"] += ", " + s.Message
		}
		if s.State == nodecfg.StateReady {
			if ready = append(ready, name); name == nodecfg.HealthStatus && s.Message != "" {
				troubles = append(troubles, pageRow{name, s.Message, yellow})
			}
			continue
		}
		colour := yellow
		if s.State == nodecfg.StateFailed {
			colour = red
		}
		if troubles = append(troubles, pageRow{name, string(s.State) + ": " + s.Message, colour}); s.Hint != "" {
			troubles = append(troubles, pageRow{"", "what to do: " + s.Hint, plain})
		}
	}
	if net, err := nodecfg.LoadNet(netFile); err == nil { // watchStatus reports a file that cannot be read
		addresses = globalAddresses(net)
	}
	facts["key"] = facts[nodecfg.DetailFingerprint]
	rows := append([]pageRow{
		{"Runink", fmt.Sprintf("%s, %s of cluster %s", cmp.Or(m.cfg.Node, "no name yet"), m.cfg.Role, m.cfg.Cluster), title},
		{},
		{"ready", cmp.Or(strings.Join(ready, ", "), "-"), green},
	}, troubles...)
	rows = append(rows, pageRow{}, pageRow{"address", cmp.Or(strings.Join(addresses, " "), "none"), plain})
	for _, name := range []string{"key", nodecfg.DetailTPM, nodecfg.DetailLeader, "image", "state", nodecfg.DetailSystems, nodecfg.DetailExtensions} {
		if facts[name] != "" {
			rows = append(rows, pageRow{name, facts[name], plain})
		}
	}
	rows = append(rows, pageRow{"log", "Alt-F1 shows the log, and Alt-F2 this page", plain}, pageRow{})
	m.con.mu.Lock()
	defer m.con.mu.Unlock()
	for _, w := range m.con.warnings {
		rows = append(rows, pageRow{"warning", w, plain})
	}
	return rows
}

// layOut returns what replaces the whole screen by some rows.
func layOut(rows []pageRow, width, height int) string {
	var out strings.Builder
	out.WriteString("\x1b[?25l") // no cursor
	room, y := max(width-labelWidth, 1), 1
	for _, r := range append(rows, make([]pageRow, height)...) {
		text := []rune(printable(strings.Join(strings.Fields(r.text), " ")))
		for first := true; (first || len(text) > 0) && y <= height; first, r.label, y = false, "", y+1 {
			n := min(len(text), room)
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
