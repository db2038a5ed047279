package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// transcript collects the output of a command that keeps running.
type transcript struct {
	mu     sync.Mutex
	unread string
}

func (s *transcript) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unread += string(p)
	return len(p), nil
}

// expect waits for the texts in order, and consumes the output up to the last one.
func (s *transcript) expect(t *testing.T, texts ...string) {
	t.Helper()
	for _, text := range texts {
		eventually(t, "the output "+text, func() error {
			s.mu.Lock()
			defer s.mu.Unlock()
			_, rest, found := strings.Cut(s.unread, text)
			if !found {
				return fmt.Errorf("got %q", s.unread)
			}
			s.unread = rest
			return nil
		})
	}
}

func TestSQLPrompt(t *testing.T) {
	t.Chdir(t.TempDir())
	saveByRename(t, "sales.csv", "shop,price\nA,1200\nB,34\n")
	saveByRename(t, "ones.csv", "n\n"+strings.Repeat("1\n", 2000))
	saveByRename(t, "runink/sql_history", "select 700 + 77;\n")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	master, tty := openTerminal(t, 200, 24)
	cmd := exec.CommandContext(t.Context(), self, "sql")
	cmd.Env = append(os.Environ(), asBinary+"=1", "XDG_STATE_HOME=.")
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = tty, tty, tty, &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := errors.Join(cmd.Start(), tty.Close()); err != nil {
		t.Fatal(err)
	}
	var screen transcript
	var copying sync.WaitGroup
	copying.Go(func() { _, _ = io.Copy(&screen, master) }) // It ends with EIO when the process exits.
	t.Cleanup(copying.Wait)
	press := func(keys string, want ...string) {
		t.Helper()
		if _, err := io.WriteString(master.(io.Writer), keys); err != nil {
			t.Fatal(err)
		}
		screen.expect(t, want...)
	}
	screen.expect(t, "sql> ")
	press("\x1b[A\r", "777", "sql> ")
	press("sele\t sum(price) -- all;\r", "...> ")
	press("from sal\t where pric\t > 0;\r", "1234", "sql> ")
	press("select 'unfinished\r\x03", "...> ", "sql> ")
	press("select nothing_here from sales;\r", "E220", "sql> ")
	const maxTypedLine = 4096
	for _, rest := range []string{"+12345\r;\r", "+1;\r", "+ (\rselect 5;\r"} { // The history below shows that nothing ran.
		press("select 0"+strings.Repeat(" ", maxTypedLine-10)+rest+"\x03help\r", "will not run", "Input is ignored", "Ctrl-D exits.")
	}
	const slow = "select max(a.n + b.n + c.n + d.n) from ones a, ones b, ones c, ones d;"
	press(slow + "\r")
	eventually(t, "the start of the query", func() error {
		history, err := os.ReadFile("runink/sql_history")
		if want := "select 700 + 77;\nSELECT sum(price) from sales where price > 0;\nselect nothing_here from sales;\n" + slow + "\n"; err == nil && string(history) != want {
			return fmt.Errorf("the history is %q, want %q", history, want)
		}
		return err
	})
	press("\x03", "The query was cancelled.", "sql> ")
	press("select 800 + 88;\r", "888", "sql> ")
	press("\x04")
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}
