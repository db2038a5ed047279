package sqlcmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/sql"
	"github.com/runink/runink/pipeline/sql/sqltext"
)

const promptHelp = "End a statement with a semicolon. Tab completes, Ctrl-C cancels, and Ctrl-D exits."

// maxTypedLine is the line length at which package term silently drops typed characters.
const maxTypedLine = 4096

// samplingTimeout is how long a completion waits for the columns of a table.
const samplingTimeout = 2 * time.Second

// sqlPrompt reads statements from a terminal.
type sqlPrompt struct {
	session   *sqlSession
	fd        int
	keys      *promptKeys
	terminal  *term.Terminal
	pending   string // the lines that have been entered but not run
	truncated bool   // pending or the current line has lost characters
}

// prompt runs statements from a terminal until the user exits. The prompt itself goes to standard error, so that the
// results can be redirected.
func (s *sqlSession) prompt(c *cobra.Command, tty *os.File) error {
	// The command's own context ends at the first Ctrl-C.
	ctx, stop := signal.NotifyContext(context.WithoutCancel(c.Context()), syscall.SIGTERM)
	defer stop()
	stderr, history := c.ErrOrStderr(), &sqlHistory{}
	checkHistory := func(err error) {
		if err != nil {
			history.path = ""
			fmt.Fprintln(stderr, "warning: the history will not be saved:", err)
		}
	}
	checkHistory(history.load())
	p := &sqlPrompt{session: s, fd: int(tty.Fd()), keys: &promptKeys{Writer: clibase.RawWriter(stderr), in: bufio.NewReader(interruptible{ctx, tty})}}
	p.terminal = term.NewTerminal(p.keys, "")
	p.terminal.History = history
	p.terminal.AutoCompleteCallback = func(line string, pos int, key rune) (string, int, bool) {
		if key != '\t' {
			if key >= ' ' && utf8.ValidRune(key) && !p.truncated && utf8.RuneCountInString(line) == maxTypedLine {
				p.truncated = true
				fmt.Fprintf(p.terminal, "The line is longer than %d characters, so the statement will not run. Press Ctrl-C, then use shorter lines or --file.\n", maxTypedLine)
			}
			return "", 0, false
		}
		head := p.complete(ctx, line, pos)
		return head + line[pos:], len(head), true
	}
	fmt.Fprintln(stderr, promptHelp)
	for {
		statement, err := p.readStatement()
		if errors.Is(err, io.EOF) {
			fmt.Fprintln(stderr)
			return nil
		} else if err != nil {
			return errs.Wrap("read statement", err)
		}
		queryCtx, release := signal.NotifyContext(ctx, os.Interrupt)
		checkHistory(history.record(statement))
		err = s.execute(clibase.WithContext(queryCtx, c), "query", statement)
		interrupted := queryCtx.Err() != nil
		release()
		if interrupted { // Also drop the statements that were pasted after this one.
			p.pending, p.keys.skip = "", p.keys.in.Buffered()
		}
		if err != nil && interrupted && s.flags.herd == "" { // On a cluster, the error says whether the run has stopped.
			fmt.Fprintln(stderr, "\nThe query was cancelled.")
		} else if err != nil {
			errs.Print(stderr, err, c.CommandPath())
		}
	}
}

// readStatement returns the next statement, or io.EOF. The terminal is in raw mode only during the call, so that Ctrl-C
// sends a signal while a query runs.
func (p *sqlPrompt) readStatement() (_ string, err error) {
	state, err := term.MakeRaw(p.fd)
	if err != nil {
		return "", err
	}
	p.terminal.SetBracketedPasteMode(true) // a pasted tab must not complete
	defer func() {
		p.terminal.SetBracketedPasteMode(false)
		err = errors.Join(err, term.Restore(p.fd, state))
	}()
	for {
		if statement, rest, found := sqltext.Cut(p.pending); found {
			if p.pending = rest; !sqltext.IsEmpty(statement) {
				return statement, nil
			}
			continue
		}
		label := "...> "
		if sqltext.IsEmpty(p.pending) {
			label, p.pending = "sql> ", ""
		}
		p.terminal.SetPrompt(label)
		if width, height, err := term.GetSize(p.fd); err == nil && width > 0 { // A serial line has no size.
			if err := p.terminal.SetSize(width, height); err != nil {
				return "", err
			}
		}
		line, err := p.terminal.ReadLine()
		switch command := strings.ToLower(strings.Trim(p.pending+line, " ;")); {
		case err != nil && !errors.Is(err, term.ErrPasteIndicator):
			return "", err
		case p.keys.discard:
			p.pending, p.keys.discard, p.truncated = "", false, false
		case p.truncated: // A quote or a semicolon may be lost, so the end of the statement is unknown.
			fmt.Fprintln(p.terminal, "Input is ignored after a line that is too long. Press Ctrl-C to continue.")
		case command == "exit", command == "quit", command == `\q`:
			return "", io.EOF
		case command == "help":
			fmt.Fprintln(p.terminal, promptHelp)
		default:
			p.pending += line + "\n"
		}
	}
}

// complete returns line[:pos], extended as far as all candidates agree. If that adds nothing, it lists them.
func (p *sqlPrompt) complete(ctx context.Context, line string, pos int) string {
	out := clibase.Escaping(p.terminal)
	q, err := p.session.newQuery()
	if err != nil {
		fmt.Fprintln(out, err)
		return line[:pos]
	}
	ctx, cancel := context.WithTimeout(ctx, samplingTimeout)
	defer cancel()
	catalog := sqltext.Catalog{
		Tables: q.TableNames, Functions: sql.FunctionNames(), Params: slices.Sorted(maps.Keys(p.session.params)),
		Columns: func(t sqltext.Table) []plan.Field { return q.Columns(ctx, p.session.workDir, t.Text) },
	}
	start, candidates := catalog.Complete(p.pending+line, len(p.pending)+pos)
	var names []string
	for _, c := range candidates {
		if !strings.ContainsFunc(c.Text, clibase.IsTerminalControl) {
			names = append(names, c.Text)
		}
	}
	if start -= len(p.pending); start < 0 || len(names) == 0 {
		return line[:pos]
	}
	common := names[0]
	for _, name := range names {
		for !strings.HasPrefix(strings.ToLower(name), strings.ToLower(common)) {
			_, n := utf8.DecodeLastRuneInString(common)
			common = common[:len(common)-n]
		}
	}
	if len(common) > pos-start || len(names) == 1 {
		return line[:start] + common
	}
	const maxListed = 60
	if len(names) > maxListed {
		names = append(names[:maxListed], "…")
	}
	fmt.Fprintln(out, strings.Join(names, "  "))
	return line[:pos]
}

// promptKeys connects package term to the terminal. That package treats Ctrl-C as the end of the input, so promptKeys
// turns it into Enter, and marks the line to be discarded.
type promptKeys struct {
	io.Writer
	in      *bufio.Reader
	skip    int // the number of buffered bytes whose lines are discarded
	discard bool
}

// Read returns one byte, so that discard always refers to the current line.
func (k *promptKeys) Read(p []byte) (int, error) {
	const ctrlC = 3
	key, err := k.in.ReadByte()
	if err != nil {
		return 0, err
	}
	if key == ctrlC || k.skip > 0 && (key == '\r' || key == '\n') {
		key, k.discard = '\r', true
	}
	k.skip = max(k.skip-1, 0)
	return copy(p, []byte{key}), nil
}

// sqlHistory implements term.History with whole statements instead of lines.
type sqlHistory struct {
	path       string   // empty if the history is not saved
	statements []string // oldest first
}

const maxSQLHistory = 1000

func (*sqlHistory) Add(string)        {}
func (h *sqlHistory) Len() int        { return len(h.statements) }
func (h *sqlHistory) At(i int) string { return h.statements[len(h.statements)-1-i] }

func (h *sqlHistory) load() error {
	dir := os.Getenv("XDG_STATE_HOME")
	if dir == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return err
		}
		dir = filepath.Join(home, ".local", "state")
	}
	h.path = filepath.Join(dir, "runink", "sql_history")
	text, err := os.ReadFile(h.path)
	if errors.Is(err, os.ErrNotExist) {
		return os.MkdirAll(filepath.Dir(h.path), 0o700)
	}
	if h.statements = strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' }); err != nil || h.Len() <= maxSQLHistory {
		return err
	}
	h.statements = h.statements[h.Len()-maxSQLHistory:]
	return fsx.WriteFileAtomic(h.path, []byte(strings.Join(h.statements, "\n")+"\n"), 0o600)
}

// record appends a statement, unless it repeats the last one or cannot be edited on one line.
func (h *sqlHistory) record(statement string) error {
	line := sqltext.OneLine(statement)
	if strings.ContainsFunc(line, clibase.IsTerminalControl) || h.Len() > 0 && h.At(0) == line {
		return nil
	}
	if h.statements = append(h.statements, line); h.path == "" {
		return nil
	}
	f, err := os.OpenFile(h.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, line)
	return errors.Join(err, f.Close())
}
