package clibase

import (
	"io"
	"os"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// MaxSecret is the API's size limit for a secret, in bytes.
const MaxSecret = 64 << 10

// ResolveSecrets resolves all of a plan's secrets for a local run. For each secret it tries, in order:
//   - fromFlags, which is the result of SecretFlags
//   - the variable RUNINK_SECRET_…
//   - the environment variable named in the pipeline's @secret, if any
//
// It reports all missing secrets together, before anything runs.
func ResolveSecrets(p *plan.Plan, fromFlags map[string][]byte, lookup func(string) (string, bool)) (map[string][]byte, error) {
	const op = "run locally"
	values, variables := map[string][]byte{}, map[string]string{}
	var names, missing []string
	for _, x := range p.AllSecrets() {
		if _, done := values[x.Path]; done {
			continue
		}
		name := plan.SecretVariable(x.Path)
		if v, ok := fromFlags[x.Path]; ok {
			values[x.Path] = v
		} else if v, ok := lookup(name); ok {
			if o := variables[name]; o != "" {
				return nil, errs.E(errs.Invalid, op, "%s is ambiguous: it matches both secret %s and secret %s", name, o, x.Path).WithField("--secret").
					WithHint("add --secret %s=@FILE", x.Path)
			}
			values[x.Path], variables[name] = []byte(v), x.Path
		} else if v, ok := lookup(x.Env); ok && x.Env != "" {
			values[x.Path] = []byte(v)
		} else if !x.Auth { // a connector can fall back to the user's standard credentials
			missing = append(missing, x.Path+" ("+FormatPosition(x.Pos)+")")
			values[x.Path] = nil // report each secret only once
			if len(missing) == 1 {
				names = append(names, x.Path, name)
			}
		}
	}
	if len(missing) > 0 {
		return nil, errs.E(errs.NotFound, op, "no value for %s of the pipeline: %s", Plural(len(missing), "secret"), strings.Join(missing, ", ")).
			WithField("--secret").WithHint("add --secret %s=@FILE, or set the variable %s", names[0], names[1])
	}
	for path := range fromFlags {
		if _, ok := values[path]; !ok {
			return nil, errs.E(errs.Invalid, op, "the pipeline does not use secret %q", path).WithField("--secret").WithHint("omit the flag, or add @secret(%q) to the step that reads it", path)
		}
	}
	return values, nil
}

// SecretFlags parses PATH=@FILE values and reads the files. It rejects literal values, because every user of the
// machine can read a command line.
func SecretFlags(flags []string) (map[string][]byte, error) {
	const op = "run locally"
	values := map[string][]byte{}
	for _, f := range flags {
		path, file, ok := strings.Cut(f, "=@")
		if !ok || !plan.IsSecretPath(path) || file == "" {
			path, _, _ = strings.Cut(f, "=")
			return nil, errs.E(errs.Invalid, op, "the value for %q is not in the form PATH=@FILE", path).WithField("--secret").
				WithHint("put the value in a file, because the command line is visible to other users")
		}
		if _, dup := values[path]; dup {
			return nil, errs.E(errs.Invalid, op, "%q is specified twice", path).WithField("--secret")
		}
		v, err := ReadSecretFile(file)
		if err != nil {
			return nil, errs.E(errs.NotFound, op, "%s: %w", path, err).WithField("--secret").WithHint("specify a file of at most %d bytes", MaxSecret)
		}
		values[path] = v
	}
	return values, nil
}

// ReadSecretFile reads a file of at most MaxSecret bytes.
func ReadSecretFile(file string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	v, err := io.ReadAll(io.LimitReader(f, MaxSecret+1))
	if err == nil && len(v) > MaxSecret {
		err = errs.E(errs.Invalid, "read secret", "%s is larger than %d bytes", file, MaxSecret)
	}
	return v, err
}

// StringValues converts the values of secrets to strings.
func StringValues(values map[string][]byte) map[string]string {
	out := make(map[string]string, len(values))
	for k, v := range values {
		out[k] = string(v)
	}
	return out
}
