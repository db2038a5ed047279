package plan

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// fill sets every field in v to a distinct value, so that the test detects a field that the codec omits.
func fill(v reflect.Value, n *int) {
	*n++
	switch v.Kind() {
	case reflect.String:
		v.SetString(fmt.Sprint("s", *n))
	case reflect.Int, reflect.Int64:
		v.SetInt(int64(*n) - 40) // make some of them negative
	case reflect.Float64:
		v.SetFloat(float64(*n) + 0.1)
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), n)
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				fill(v.Field(i), n)
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			fill(v.Index(i), n)
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for range 2 {
			key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			fill(key, n)
			fill(value, n)
			v.SetMapIndex(key, value)
		}
	default:
		panic("a field of kind " + v.Kind().String())
	}
}

func TestCodecRoundTripsEveryField(t *testing.T) {
	p, n := &Plan{}, 0
	fill(reflect.ValueOf(p).Elem(), &n)
	p.Version = Version
	w := &partCodec{}
	w.plan(p)
	got, r := &Plan{}, &partCodec{in: string(w.out), decoding: true}
	if r.plan(got); r.err != nil || r.in != "" {
		t.Fatalf("decode: error %v and %d bytes left over, want no error and 0 bytes", r.err, len(r.in))
	}
	p.Columns, p.Schedule, p.Archs, p.Named = nil, nil, nil, false // parts never include these
	p.Text, p.Definitions, p.PartitionInputs = "", nil, PartitionInputs{}
	for name, s := range p.Schemas {
		s.About = nil
		p.Schemas[name] = s
	}
	if !reflect.DeepEqual(got, p) {
		t.Errorf("got\n%+v\nwant\n%+v", got, p)
	}
}

// A version 2 bundle binary reads a source's options up to Partitions and then expects the block's next field.
func TestCodecOmitsLaterFieldsInVersion2(t *testing.T) {
	w := &partCodec{version: 2}
	if w.readOptions(&ReadOptions{Partitions: true}); string(w.out) != "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01" {
		t.Errorf("encoding = %q, want it to end after Partitions", w.out)
	}
}

func TestPartKeepsPlanSettings(t *testing.T) {
	p := twoRegions()
	p.Nulls, p.Stream = NullsSQL, &Stream{CheckpointInterval: 5}
	part, err := ReadPart(bytes.NewReader(p.Parts()), "one")
	if err != nil || part.Nulls != NullsSQL || !reflect.DeepEqual(part.Stream, p.Stream) {
		t.Errorf("ReadPart = %+v, %v; want the plan's Nulls and Stream", part, err)
	}
}

// twoRegions returns a plan with two regions that share a dead-letter file and a sink that declares no input schema.
func twoRegions() *Plan {
	src := func(n string) Block {
		return Block{Name: n, Kind: KindSource, Prose: "given", URI: "file://" + n, Format: "csv", Out: "T", OnError: "dlq", DLQ: "bad"}
	}
	out := func(n string) Block {
		return Block{Name: n, Kind: KindSink, URI: "file://" + n, Format: "csv", In: []string{"T"}}
	}
	all := out("all")
	all.In = nil
	return &Plan{
		Version: Version, Name: "two", Feature: "Two", Source: "two.dsl",
		Schemas: map[string]Schema{"T": {Name: "T", Doc: "rows", Fields: []Field{{Name: "a", Type: "int", Doc: "a number"}}}, "U": {Name: "U"}},
		Blocks:  []Block{src("a"), src("b"), all, out("c"), {Name: "bad", Kind: KindDLQ, URI: "file://bad"}},
		Edges: []Edge{
			{ID: 0, From: "a", To: "all", Schema: "T"},
			{ID: 1, From: "b", To: "all", Schema: "T"},
			{ID: 2, From: "a", Port: "rejected", To: "bad"},
			{ID: 3, From: "b", To: "c", Schema: "T", Remote: true},
			{ID: 4, From: "b", Port: "rejected", To: "bad"},
		},
		Slices: []Slice{
			{Name: "one", Blocks: []string{"a", "all", "bad"}, Region: 0},
			{Name: "two", Blocks: []string{"b", "all", "bad"}, Region: 1, Affinity: Affinity{Label: "x"}},
			{Name: "three", Blocks: []string{"c"}, Region: 1},
		},
		Regions: []Region{{ID: 0, Slices: []string{"one"}}, {ID: 1, Slices: []string{"two", "three"}}},
		Columns: []ColumnLineage{{Block: "a", Field: "a"}},
	}
}

func TestParts(t *testing.T) {
	p := twoRegions()
	if err := p.Validate(); err != nil {
		t.Fatal(err)
	}
	file := p.Parts()
	if !bytes.Equal(file, twoRegions().Parts()) {
		t.Error("the encoding is not deterministic")
	}
	for _, c := range []struct {
		slice, slices, blocks, edges string
		numbers                      []int
	}{
		{"one", "[one]", "[a all bad]", "[0 2]", []int{0, 2, 4}},
		{"two", "[two three]", "[b all c bad]", "[1 3 4]", []int{1, 2, 3, 4}},
		{"three", "[two three]", "[b all c bad]", "[1 3 4]", []int{1, 2, 3, 4}},
	} {
		got, err := ReadPart(bytes.NewReader(file), c.slice)
		if err != nil || got == nil {
			t.Fatalf("ReadPart(%s) = %v, %v; want a part", c.slice, got, err)
		}
		var names, blocks []string
		var edges []int
		for _, s := range got.Slices {
			names = append(names, s.Name)
		}
		for i, b := range got.Blocks {
			blocks = append(blocks, b.Name)
			if b.Prose != "" || b.Name == "all" && !slices.Equal(b.In, []string{"T"}) {
				t.Errorf("%s: block = %+v, want no prose, and input schema T for the shared sink", c.slice, b)
			}
			if n := got.BlockNumber(i); p.Blocks[n].Name != b.Name || got.BlockByNumber(n).Name != b.Name {
				t.Errorf("%s: block %s has number %d, which does not match the full plan", c.slice, b.Name, n)
			}
		}
		for _, e := range got.Edges {
			edges = append(edges, e.ID)
		}
		if fmt.Sprint(names) != c.slices || fmt.Sprint(blocks) != c.blocks || fmt.Sprint(edges) != c.edges || !slices.Equal(got.Part.Blocks, c.numbers) {
			t.Errorf("%s: unexpected part contents: slices %v, blocks %v, edges %v, numbers %v", c.slice, names, blocks, edges, got.Part.Blocks)
		}
		if len(got.Schemas) != 1 || got.Schemas["T"].Doc != "" || got.Columns != nil {
			t.Errorf("%s: the part contains unneeded data: %+v", c.slice, got)
		}
		if err := got.Validate(); err == nil || !strings.Contains(err.Error(), "expected a full plan") {
			t.Errorf("%s: Validate did not reject the part: %v", c.slice, err)
		}
	}
	if b := p.BlockByNumber(2); b.Name != "all" || p.BlockNumber(2) != 2 || p.BlockByNumber(5) != nil || p.BlockByNumber(-1) != nil {
		t.Errorf("wrong block numbers in a full plan: %v", b)
	}
	if p.Schemas["T"].Fields[0].Doc == "" || p.Blocks[2].In != nil || p.Slices[1].Affinity.Label == "" {
		t.Error("Parts modified the plan")
	}
	for _, unknown := range []string{"", "four", "tw", "wo", "two 1"} {
		if got, err := ReadPart(bytes.NewReader(file), unknown); got != nil || err != nil {
			t.Errorf("ReadPart(%q) = %v, %v; want nil, nil for an unknown slice", unknown, got, err)
		}
	}
	p.Edges[3].From = "a" // add an edge between the regions, so that their slices need the full plan
	for _, s := range []string{"one", "two"} {
		if got, err := ReadPart(bytes.NewReader(p.Parts()), s); got != nil || err != nil {
			t.Errorf("got a part for a region with an edge to another region: %v, %v", got, err)
		}
	}
}

// The index is larger than the first read, and some parts lie far beyond it.
func TestReadPartWithLargeIndex(t *testing.T) {
	p := &Plan{Version: Version, Schemas: map[string]Schema{"T": {Name: "T"}}}
	for i := range 2000 {
		n := fmt.Sprint("s", i)
		p.Blocks = append(p.Blocks, Block{Name: n, Kind: KindSource, URI: "file://x", Out: "T"})
		p.Slices = append(p.Slices, Slice{Name: n, Blocks: []string{n}, Region: i})
		p.Regions = append(p.Regions, Region{ID: i, Slices: []string{n}})
	}
	if err := p.Validate(); err != nil {
		t.Fatal(err)
	}
	file := bytes.NewReader(p.Parts())
	for _, n := range []string{"s0", "s1", "s19", "s1999"} {
		got, err := ReadPart(file, n)
		if err != nil || got == nil || len(got.Blocks) != 1 || got.Blocks[0].Name != n {
			t.Errorf("ReadPart(%s) = %+v, %v; want a part with only that slice's block", n, got, err)
		}
	}
}

// Shared data is repeated in each part, so the total size is capped. Slices beyond the cap get no part and run from
// the full plan.
func TestPartsAreBounded(t *testing.T) {
	p := &Plan{Version: Version, Name: "p", Params: []Param{{Name: "long", Type: "string", Default: strings.Repeat("x", maxPartsSize/4)}}}
	for i := range 6 {
		name := fmt.Sprintf("s%d", i)
		p.Slices = append(p.Slices, Slice{Name: name, Region: i})
		p.Regions = append(p.Regions, Region{ID: i, Slices: []string{name}})
	}
	file := p.Parts()
	if len(file) > maxPartsSize+1<<10 {
		t.Fatalf("got %d bytes, want at most %d", len(file), maxPartsSize)
	}
	for i, s := range p.Slices {
		if got, err := findPart(bytes.NewReader(file), s.Name); err != nil || (got != nil) != (i < 3) {
			t.Errorf("findPart(%s) = %d bytes, %v; want a part for only the first three slices", s.Name, len(got), err)
		}
	}
}

func TestCorruptPartsFile(t *testing.T) {
	file := string(twoRegions().Parts())
	for _, c := range []struct{ name, file, want string }{
		{"empty", "", "not a parts file"},
		{"wrong magic", `{"version":1}`, "not a parts file"},
		{"unterminated index", file[:30], "not terminated"},
		{"truncated", file[:len(file)-1], "EOF"},
		{"non-numeric offset", strings.Replace(file, "two ", "two x", 1), "invalid index entry"},
		{"offset far past the end", strings.Replace(file, "two ", "two 9", 1), "EOF"},
		{"offset above the limit", strings.Replace(file, "two ", "two 999999999999", 1), "invalid index entry"},
		{"negative offset", strings.Replace(file, "two ", "two -", 1), "invalid index entry"},
		{"wrong offset", strings.Replace(file, "two ", "two 1", 1), "EOF"},
	} {
		if p, err := ReadPart(strings.NewReader(c.file), "two"); err == nil || p != nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want an error containing %q", c.name, err, c.want)
		}
	}
	for n := range len(file) {
		if p, err := ReadPart(strings.NewReader(file[:n]), "two"); err == nil && p != nil {
			t.Fatalf("read a part from a file truncated to %d of %d bytes", n, len(file))
		}
	}
}

// ReadPart must never panic or return an invalid part, whatever the file contains.
func FuzzReadPart(f *testing.F) {
	f.Add(flights(f).Parts(), "late")
	f.Add(twoRegions().Parts(), "two")
	f.Add([]byte(partsMagic+"a 0 1\n\n\x01"), "a")
	f.Fuzz(func(t *testing.T, data []byte, slice string) {
		p, err := ReadPart(bytes.NewReader(data), slice)
		if err == nil && p != nil && p.ValidatePart() != nil {
			t.Error("ReadPart returned an invalid part")
		}
	})
}
