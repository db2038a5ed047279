package incremental

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/wait"
)

const (
	database       = "trial"
	databaseURI    = "postgres:///" + database
	pipelineFile   = "pipeline.dsl"
	deadLetterFile = "rejected.jsonl"
	stateDir       = "state"
	// lowMemoryEnv makes the test binary run the pipeline.
	lowMemoryEnv = "RUNINK_TEST_LOW_MEMORY"
	// stallTimeout ends a trial whose pipeline makes no progress.
	stallTimeout = 2 * time.Minute
)

// runner runs one trial at a time.
type runner struct {
	server *servers.Postgres
	runink string // the binary
	dir    string // recreated for each trial

	kills, failures, states, rows int // totals of all trials
}

func (r *runner) connect(ctx context.Context, name string) (*pgx.Conn, error) {
	return pgx.Connect(ctx, fmt.Sprintf("postgres://%s:%s@%s/%s?sslmode=disable&timezone=UTC&jit=off", r.server.User, r.server.Password, r.server.Address, name))
}

func execute(ctx context.Context, db *pgx.Conn, scripts ...string) error {
	for _, sql := range scripts {
		if _, err := db.Exec(ctx, sql); err != nil {
			return fmt.Errorf("%w, in:\n%s", err, sql)
		}
	}
	return nil
}

// reset removes what the previous trial has left.
func (r *runner) reset(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	db, err := r.connect(ctx, "postgres")
	if err != nil {
		return err
	}
	err = wait.Until(ctx, "the server to release the slots of a killed run", func() error {
		return execute(ctx, db, "DROP DATABASE IF EXISTS "+database+" WITH (FORCE)", "CREATE DATABASE "+database)
	})
	return errors.Join(err, db.Close(ctx), os.RemoveAll(r.dir), os.MkdirAll(r.dir, 0o755))
}

// run returns an error unless the pipeline follows the whole history and publishes only correct states.
func (r *runner) run(ctx context.Context, t trial) (err error) {
	if err := r.reset(ctx); err != nil {
		return err
	}
	db, err := r.connect(ctx, database)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close(ctx)) }()
	if err := errors.Join(execute(ctx, db, script(t.setup), t.createSinks(), startObserving), t.save(r.dir)); err != nil {
		return err
	}
	if err := r.follow(ctx, db, t); err != nil {
		return err
	}
	if rejected, err := os.ReadFile(filepath.Join(r.dir, deadLetterFile)); len(rejected) > 0 {
		return fmt.Errorf("the pipeline rejected rows:\n%.1000s", rejected)
	} else if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return r.compare(ctx, db, t)
}

// follow runs the pipeline while it executes the history.
func (r *runner) follow(ctx context.Context, db *pgx.Conn, t trial) error {
	p, err := r.start(ctx, t)
	if err != nil {
		return err
	}
	defer func() { p.kill() }()
	mayFail := false // p may have read a bad value without its correction
	restart := func(tx transaction) error {
		if p.kill(); p.cmd.ProcessState.Exited() && !(mayFail && p.namesRemedy()) {
			return p.failure(context.Cause(p.running))
		} else if p.cmd.ProcessState.Exited() {
			r.failures++
		} else {
			r.kills++
		}
		next, err := r.start(ctx, t)
		if err == nil {
			p, mayFail = next, tx.hasBadValues
		}
		return err
	}
	latency := 100 * time.Millisecond
	for i, tx := range t.history {
		if err := execute(ctx, db, tx.sql(i+1)); err != nil {
			return err
		}
		mayFail = mayFail || tx.hasBadValues
		time.Sleep(time.Duration(tx.delay * float64(latency)))
		switch started := time.Now(); tx.then {
		case awaitSlot:
			err = p.awaitRow(ctx, db, "pg_replication_slots WHERE slot_name LIKE 'runink%'")
		case awaitSink:
			err = p.awaitRow(ctx, db, published(i+1))
			if mayFail && errors.Is(err, errExited) {
				if err = restart(tx); err == nil {
					err = p.awaitRow(ctx, db, published(i+1))
				}
			}
			latency, mayFail = time.Since(started), false
		case awaitFailure:
			if err = p.awaitRow(ctx, db, "clock WHERE false"); errors.Is(err, errExited) {
				err = restart(tx)
			}
		case kill:
			err = restart(tx)
		}
		if err != nil {
			return err
		}
	}
	return p.awaitRow(ctx, db, published(len(t.history)))
}

// published returns a FROM clause that has a row once the sinks reflect a transaction.
func published(transaction int) string {
	return fmt.Sprintf("sinks.%s WHERE b >= %d", clockQuery().name, transaction)
}

// process is a local run. Its connectors get SIGKILL when it dies.
type process struct {
	cmd     *exec.Cmd
	output  bytes.Buffer
	cancel  context.CancelFunc
	running context.Context // done once the process has exited
}

func (r *runner) start(ctx context.Context, t trial) (*process, error) {
	host, port, err := net.SplitHostPort(r.server.Address)
	if err != nil {
		return nil, err
	}
	p := &process{}
	ctx, p.cancel = context.WithCancel(ctx)
	p.cmd = exec.CommandContext(ctx, r.runink, "run", "--local", "--state", stateDir, pipelineFile)
	p.cmd.Dir, p.cmd.Stdout, p.cmd.Stderr = r.dir, &p.output, &p.output
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	p.cmd.Env = []string{"HOME=" + r.dir, "TMPDIR=" + r.dir, "PGHOST=" + host, "PGPORT=" + port, "PGUSER=" + r.server.User, "PGPASSWORD=" + r.server.Password, "PGSSLMODE=disable"}
	if t.lowMemory {
		p.cmd.Path, p.cmd.Env = "/proc/self/exe", append(p.cmd.Env, lowMemoryEnv+"=1", "PATH="+filepath.Dir(r.runink))
	}
	if err := p.cmd.Start(); err != nil {
		p.cancel()
		return nil, err
	}
	running, exited := context.WithCancelCause(context.WithoutCancel(ctx))
	p.running = running
	go func() { exited(errors.Join(errExited, p.cmd.Wait())) }()
	return p, nil
}

func (p *process) kill() {
	p.cancel()
	<-p.running.Done()
}

// failure ends the process, and adds the end of its output to err.
func (p *process) failure(err error) error {
	p.kill()
	return fmt.Errorf("%w\n%s", err, p.output.Bytes()[max(0, p.output.Len()-4000):])
}

// namesRemedy reports whether a process that has exited has told the user which row to correct.
func (p *process) namesRemedy() bool {
	output := p.output.String()
	return strings.Contains(output, "the row has ") && strings.Contains(output, "correct or delete the row")
}

var (
	errExited  = errors.New("the run exited")
	errStalled = errors.New("the run makes no progress")
)

// awaitRow waits until a FROM clause has a row. It polls often, because the next transactions should meet a busy run.
func (p *process) awaitRow(ctx context.Context, db *pgx.Conn, from string) error {
	for stalled := time.After(stallTimeout); ; {
		var found bool
		if err := db.QueryRow(ctx, "SELECT EXISTS (SELECT FROM "+from+")").Scan(&found); found || err != nil {
			return err
		}
		select {
		case <-p.running.Done():
			return p.failure(context.Cause(p.running))
		case <-stalled:
			return p.failure(fmt.Errorf("%w: no row in %s", errStalled, from))
		case <-time.After(10 * time.Millisecond):
		}
	}
}
