package paths

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// peer is a Python library that writes and reads tables. peers/protocol.py describes the requests.
type peer struct {
	environment string // a directory in build
	script      string
}

var (
	pyarrow   = peer{"python", "arrow_peer.py"}
	pyiceberg = peer{"iceberg", "iceberg_peer.py"}
	deltalake = peer{"deltalake", "delta_peer.py"}
	fastavro  = peer{"records", "avro_peer.py"}
	openpyxl  = peer{"records", "workbook_peer.py"}
)

type peerProcess struct {
	requests *json.Encoder
	answers  *json.Decoder
}

func (p peer) interpreter(e *env) string {
	return filepath.Join(e.root, "build", p.environment, "bin", "python3")
}

// process returns the peer's only process, because starting one takes longer than many cases.
func (p peer) process(e *env) *peerProcess {
	if e.peers[p] != nil {
		return e.peers[p]
	}
	cmd := exec.Command(p.interpreter(e), "-B", filepath.Join("peers", p.script))
	cmd.Env = []string{"HOME=" + e.t.TempDir(), "TZ=UTC", "AWS_EC2_METADATA_DISABLED=true"}
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	e.must(err)
	out, err := cmd.StdoutPipe()
	e.must(err)
	if err := cmd.Start(); err != nil {
		e.t.Fatalf("%v; run `make build/%s`", err, p.environment)
	}
	e.t.Cleanup(func() { e.must(errors.Join(in.Close(), cmd.Wait())) })
	e.peers[p] = &peerProcess{json.NewEncoder(in), json.NewDecoder(out)}
	return e.peers[p]
}

func (p peer) call(e *env, name string, input *table) (table, error) {
	process := p.process(e)
	e.must(process.requests.Encode(struct {
		Path  string
		Table *table
	}{e.path(name), input}))
	var answer struct {
		Type, Error string
		Rows        []row
	}
	e.must(process.answers.Decode(&answer))
	if answer.Error != "" {
		return table{}, fmt.Errorf("%s: %s", p.script, answer.Error)
	}
	return table{parseType(answer.Type), answer.Rows}, nil
}

func (p peer) write(e *env, name string, t table) error {
	_, err := p.call(e, name, &t)
	return err
}

func (p peer) read(e *env, name string) (table, error) { return p.call(e, name, nil) }

func (p peer) writer(name string) func(*env, table) (string, error) {
	return func(e *env, t table) (string, error) { return `"file://` + name + `"`, p.write(e, name, t) }
}

func (p peer) reader(name string) func(*env, *dataType) (table, error) {
	return func(e *env, _ *dataType) (table, error) { return p.read(e, name) }
}

var arrowSubstitutes = map[string]string{"int128": ""}

func arrowStore(name string, tier tier) *store {
	return &store{
		name: name, tier: tier, file: true, substitutes: arrowSubstitutes, fits: fitsPython,
		write: pyarrow.writer("in." + name), read: pyarrow.reader("out." + name),
	}
}

func hasOnlyTextKeys(t *dataType) bool {
	if t.is("map") && !t.part(0).part(0).is("text") {
		return false
	}
	return len(filter(t.Children, hasOnlyTextKeys)) == len(t.Children)
}

var avro = &store{
	name: "avro", tier: long, file: true, substitutes: signedOnly(), expresses: hasOnlyTextKeys,
	fits:  func(t *dataType, v *value) bool { return fitsParquet(t, v) && isFiniteTime(t, v) && hasOnlyTextKeys(t) },
	write: fastavro.writer("in.avro"), read: fastavro.reader("out.avro"),
}

var workbook = &store{
	name: "xlsx", tier: long, file: true, untyped: true,
	substitutes: map[string]string{"timestamptz": ""},
	expresses:   func(t *dataType) bool { return !t.nested() && isEvident(t) },
	fits: func(t *dataType, v *value) bool {
		switch t.Kind {
		case "integer", "float":
			return isFinite(t, v) && len(v.Text) <= 15 && v.Text != "-0.0"
		case "date", "timestamp":
			return v.Text > "1901" && isFiniteTime(t, v) && hasWholeMilliseconds(v)
		case "text":
			return v.Text != ""
		case "time":
			return isWithinDay(t, v) && hasWholeMilliseconds(v)
		}
		return isNotJSONNull(t, v)
	},
	write: func(e *env, t table) (string, error) {
		cells := table{Type: t.Type}
		for _, r := range t.Rows {
			if r.V != nil && r.V.spelling != "" {
				cells.Type = parseType("VARCHAR")
				r.V = &value{Text: r.V.spelling}
			}
			cells.Rows = append(cells.Rows, r)
		}
		return `"file://in.xlsx"`, openpyxl.write(e, "in.xlsx", cells)
	},
	read: func(e *env, t *dataType) (table, error) {
		cells, err := openpyxl.read(e, "out.xlsx")
		if err != nil {
			return table{}, err
		}
		return parseCells(t, cells.Rows)
	},
}

var iceberg = &store{
	name: "iceberg", tier: long, substitutes: lacking(signedOnly(), "interval", "timestamp_ns"), fits: fitsPython,
	// pyiceberg 0.11 rebuilds lists and maps of structs without their nulls.
	losesNull: func(t *dataType) bool {
		return t.is("list") && t.part(0).is("struct") || t.is("map") && t.part(0).part(1).is("struct")
	},
	write: func(e *env, t table) (string, error) {
		e.build("runink-connect-iceberg")
		return fmt.Sprintf(`"iceberg://%s"`, e.path("in/metadata/current.metadata.json")), pyiceberg.write(e, "in", t)
	},
	sink: func(e *env, _ *dataType) (string, error) {
		e.build("runink-connect-iceberg")
		return fmt.Sprintf(`@sink("iceberg://%s")`, e.path("out")), nil
	},
	read: pyiceberg.reader("out"),
}

var delta = &store{
	name: "delta", tier: long, readOnly: true, fits: isFiniteTime,
	substitutes: lacking(map[string]string{}, "int128", "uint8", "uint16", "uint32", "uint64", "time", "timestamp_ns", "interval", "uuid", "enum", "json"),
	write: func(e *env, t table) (string, error) {
		e.build("runink-connect-delta")
		return fmt.Sprintf(`"delta://%s"`, e.path("in")), deltalake.write(e, "in", t)
	},
}
