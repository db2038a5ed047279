package execstep

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/arrow"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

//go:embed runner.py
var runner string

// PythonVariable is the environment variable that selects the interpreter of a local run.
const PythonVariable = plan.PythonVariable

const pythonHint = "install Python 3.10 or later, with pyarrow in it or in packages=; name the interpreter with python= on the step, or locally with $" + PythonVariable

// start starts a process, and waits until it has answered an empty batch.
func (s *step) start(ctx context.Context) (*process, error) {
	args, argsErr := s.commandLine()
	env, envErr := s.environment()
	metadata, err := s.metadata()
	if err = cmp.Or(argsErr, envErr, err); err != nil {
		return nil, err
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = env, os.Stderr, os.Stderr // Standard output may carry a sink's rows.
	if s.Host.Local || len(s.Files) > 0 {
		cmd.Dir = s.Host.Dir
	}
	p, err := startProcess(cmd, s.Timeout, answerFields(s.added))
	if err == nil {
		p.encoder = arrow.NewEncoder(p.writer, s.sent, s.LogicalTypes, metadata)
		err = p.exchange(ctx, &vector.Batch{}, &answer{})
	}
	if s.Script != "" && (p == nil || errors.Is(err, errExited)) {
		err = errs.E(errs.KindOf(err), "start Python", "%w", err).WithHint(pythonHint)
	}
	return p, err
}

func (s *step) commandLine() (args []string, err error) {
	args = slices.Clone(s.Command)
	for i := range args {
		if args[i], err = s.Env.Expand(args[i]); err != nil {
			return nil, err
		}
	}
	if s.Script == "" {
		return args, nil
	}
	hostPython := os.Getenv(PythonVariable) // In a slice, only `runink dev` sets it.
	onHost := s.Host.Local || hostPython != ""
	if len(args) == 0 || onHost && s.System != "" && isMissing(args[0]) { // The path is meant for the system.
		args = []string{cmp.Or(hostPython, "python3")}
	}
	return append(args, "-u", "-B", "-c", runner, s.Script, s.Target, strconv.FormatBool(s.Host.Local)), nil
}

func isMissing(program string) bool {
	_, err := exec.LookPath(program)
	return err != nil && filepath.IsAbs(program)
}

// environment returns this process's variables, with the step's secrets and no others.
func (s *step) environment() ([]string, error) {
	// Numerical libraries start a thread for each CPU of the machine. A later entry overrides this one.
	env := []string{fmt.Sprint("OMP_NUM_THREADS=", max(runtime.GOMAXPROCS(0)/s.pool.limit, 1))}
	// By default, the hash of a string and the order of a set differ between Python processes.
	env = append(env, "PYTHONHASHSEED=0")
	secrets := s.Plan.AllSecrets()
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		isSecret := strings.HasPrefix(name, "RUNINK_SECRET") || slices.ContainsFunc(secrets, func(x plan.Secret) bool { return x.Env == name })
		if !isSecret || !s.Host.Local { // In a cluster, the slice has only its own secrets.
			env = append(env, entry)
		}
	}
	if s.Packages != nil {
		dir, err := s.packagesDir()
		if err != nil {
			return nil, err
		}
		env = append(env, "PYTHONPATH="+dir) // The user's own PYTHONPATH would hide what a cluster lacks.
	}
	env = append(env, s.pool.gateway.env...)
	for _, x := range s.Block.Secrets {
		if value, err := s.Ctx.Secret(x.Path); err == nil {
			env = append(env, x.Env+"="+value)
		} else if !errors.Is(err, sdk.ErrNoSecret) { // Examples run without secrets.
			return nil, err
		}
	}
	return env, nil
}

// packagesDir returns the absolute path of the step's packages.
func (s *step) packagesDir() (string, error) {
	if s.Host.Local {
		return filepath.Abs(filepath.Join(s.Host.Dir, s.Packages.Dir))
	}
	return filepath.Abs(filepath.Join(s.Host.Dir, "..", plan.PackagesPath(s.Packages.Digest)))
}

// metadata returns the metadata of the requests' schema.
func (s *step) metadata() (map[string]string, error) {
	settings := map[string]any{}
	for _, x := range s.Block.Step.Settings {
		var value any
		decoder := json.NewDecoder(strings.NewReader(x.Expr))
		decoder.UseNumber()
		err := decoder.Decode(&value)
		if err == nil {
			settings[x.Name], err = s.expand(value)
		}
		if err != nil {
			return nil, errs.E(errs.Invalid, "read setting "+x.Name, "%w", err)
		}
	}
	var schema bytes.Buffer
	text, err := json.Marshal(settings)
	err = errors.Join(err, arrow.NewEncoder(&schema, s.added, s.LogicalTypes, nil).Close())
	return map[string]string{"runink.settings": string(text), "runink.output": base64.StdEncoding.EncodeToString(schema.Bytes())}, err
}

// expand replaces the parameters in a JSON value. A string that consists of a numeric or boolean parameter takes its type.
func (s *step) expand(value any) (_ any, err error) {
	switch v := value.(type) {
	case []any:
		for i := 0; i < len(v) && err == nil; i++ {
			v[i], err = s.expand(v[i])
		}
	case string:
		if name := strings.Trim(v, "${}"); v == "${"+name+"}" {
			switch param := s.Env.Param(name).(type) {
			case int64, bool:
				return param, nil
			case float64: // The exponent keeps a whole number a float.
				return json.Number(strconv.FormatFloat(param, 'e', -1, 64)), nil
			}
		}
		return s.Env.Expand(v)
	}
	return value, err
}
