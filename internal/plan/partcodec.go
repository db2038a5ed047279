package plan

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"
)

// partCodec encodes and decodes a part of a plan. The same traversal of the fields is used in both directions, so
// the encoder and decoder cannot diverge. Encoding never writes to the plan, because other goroutines may be reading
// it.
//
// Integers are varints, and strings and lists are prefixed with their length.
//
// The format is not JSON because encoding/json analyses each Go type on first use, and a short-lived process would
// pay for that analysis to read a single plan. For a small plan, the analysis was measured to take twice as long as
// all the other work of reading the plan.
type partCodec struct {
	out      []byte
	in       string // remaining input
	decoding bool
	version  int // plan version; fields from later versions are omitted, because older bundle binaries do not read them
	err      error
}

var errCorruptPart = errors.New("the plan part is truncated or corrupt")

func (f *partCodec) uint(v uint64) uint64 {
	if !f.decoding {
		f.out = binary.AppendUvarint(f.out, v)
		return v
	}
	var n uint64
	for i := 0; i < len(f.in) && i < binary.MaxVarintLen64; i++ {
		b := f.in[i]
		n |= uint64(b&0x7f) << (7 * i)
		if b < 0x80 {
			f.in = f.in[i+1:]
			return n
		}
	}
	f.in, f.err = "", errCorruptPart
	return 0
}

func (f *partCodec) int64(v *int64) {
	if n := f.uint(uint64(*v)); f.decoding {
		*v = int64(n)
	}
}

func (f *partCodec) int(v *int) {
	if n := f.uint(uint64(*v)); f.decoding {
		*v = int(n)
	}
}

func (f *partCodec) float(v *float64) {
	if n := f.uint(math.Float64bits(*v)); f.decoding {
		*v = math.Float64frombits(n)
	}
}

func (f *partCodec) bool(v *bool) {
	n := uint64(0)
	if *v {
		n = 1
	}
	n = f.uint(n)
	if f.decoding {
		*v = n == 1
	}
}

// length encodes or decodes the length of a string or list. Every element takes at least one byte, so a decoded
// length cannot exceed the remaining input.
func (f *partCodec) length(n int) int {
	got := f.uint(uint64(n))
	if f.decoding && got > uint64(len(f.in)) {
		f.in, f.err = "", errCorruptPart
		return 0
	}
	return int(got)
}

func (f *partCodec) str(s *string) {
	n := f.length(len(*s))
	if !f.decoding {
		f.out = append(f.out, *s...)
		return
	}
	*s, f.in = f.in[:n], f.in[n:]
}

func codeString[T ~string](f *partCodec, v *T) {
	s := string(*v)
	f.str(&s)
	if f.decoding {
		*v = T(s)
	}
}

func codeList[T any](f *partCodec, l *[]T, codeElem func(*partCodec, *T)) {
	n := f.length(len(*l))
	if f.decoding && n > 0 {
		*l = make([]T, 0, min(n, 1024)) // capped, so that a corrupt length cannot cause a large allocation
		for range n {
			var v T
			codeElem(f, &v)
			if f.err != nil {
				return
			}
			*l = append(*l, v)
		}
		return
	}
	for i := range *l {
		codeElem(f, &(*l)[i])
	}
}

// codeOptional encodes or decodes a value that may be nil.
func codeOptional[T any](f *partCodec, v **T, codeValue func(*partCodec, *T)) {
	present := *v != nil
	f.bool(&present)
	if !present {
		return
	}
	if f.decoding {
		*v = new(T)
	}
	codeValue(f, *v)
}

// codeJSON encodes or decodes v as JSON. It is used for fields that occur only in long-running slices, where startup
// time does not matter.
func codeJSON[T any](f *partCodec, v *T) {
	text, err := json.Marshal(v)
	s := string(text)
	f.str(&s)
	if f.decoding && err == nil {
		err = json.Unmarshal([]byte(s), v)
	}
	if err != nil {
		f.in, f.err = "", errCorruptPart
	}
}

func (f *partCodec) readOptions(r *ReadOptions) {
	f.str(&r.Delimiter)
	f.bool(&r.NoHeader)
	f.str(&r.Encoding)
	f.strs(&r.Null)
	f.strs(&r.InferredNullMarkers)
	f.str(&r.Decimal)
	f.str(&r.Thousands)
	f.str(&r.Compression)
	f.bool(&r.Inferred)
	f.bool(&r.Partitions)
	if f.version < 3 {
		return
	}
	f.strs(&r.Bytes)
	f.bool(&r.Nested)
	f.bool(&r.Unpack)
	f.str(&r.Member)
	f.str(&r.SourceFormat)
	f.str(&r.Sheet)
	f.str(&r.Element)
	codeList(f, &r.Widths, (*partCodec).int)
	if f.version >= 4 {
		present := !r.isZero()
		f.bool(&present)
		if present {
			codeJSON(f, &r.TableOptions)
		}
	}
}

func (f *partCodec) strs(l *[]string) { codeList(f, l, (*partCodec).str) }

func (f *partCodec) plan(p *Plan) {
	f.int(&p.Version)
	f.version = p.Version
	for _, s := range []*string{&p.Name, &p.Feature, &p.Scenario, &p.Herd, &p.Owner, &p.Module, &p.Source, &p.CodeDigest} {
		f.str(s)
	}
	f.bool(&p.Native)
	if f.version >= 3 {
		f.str(&p.Nulls)
		codeOptional(f, &p.Stream, codeJSON)
	}
	if f.version >= 5 {
		f.bool(&p.OrdersBranches)
		f.bool(&p.SamplesByFile)
		codeOptional(f, &p.Partitioned, codeJSON)
	}
	codeList(f, &p.Params, (*partCodec).param)
	f.schemas(&p.Schemas)
	codeList(f, &p.Blocks, (*partCodec).block)
	codeList(f, &p.Edges, (*partCodec).edge)
	codeList(f, &p.Slices, (*partCodec).slice)
	codeList(f, &p.Regions, (*partCodec).region)
	if f.decoding {
		p.Part = &Part{}
	}
	f.int(&p.Part.Region)
	codeList(f, &p.Part.Blocks, (*partCodec).int)
}

func (f *partCodec) schemas(m *map[string]Schema) {
	list := make([]Schema, 0, len(*m))
	names := slices.Sorted(maps.Keys(*m))
	for _, name := range names {
		list = append(list, (*m)[name])
	}
	f.strs(&names)
	codeList(f, &list, (*partCodec).schema)
	if !f.decoding {
		return
	}
	if len(names) != len(list) {
		f.err = errCorruptPart
		return
	}
	*m = make(map[string]Schema, len(list))
	for i, name := range names {
		(*m)[name] = list[i]
	}
}

func (f *partCodec) pos(p *Pos) {
	f.str(&p.File)
	f.int(&p.Line)
	f.int(&p.Col)
}

func (f *partCodec) param(p *Param) {
	f.str(&p.Name)
	f.str(&p.Type)
	f.str(&p.Default)
	f.bool(&p.Required)
	f.pos(&p.Pos)
	if f.version >= 5 {
		f.bool(&p.IsLocal)
	}
}

func (f *partCodec) schema(s *Schema) {
	f.str(&s.Name)
	f.bool(&s.Contract)
	f.str(&s.Digest)
	f.str(&s.Doc)
	f.str(&s.GoType)
	codeList(f, &s.Fields, (*partCodec).field)
	f.pos(&s.Pos)
}

func (f *partCodec) field(d *Field) {
	f.str(&d.Name)
	f.str(&d.GoName)
	f.str(&d.Type)
	f.bool(&d.Nullable)
	f.str(&d.Layout)
	f.str(&d.Epoch)
	codeOptional(f, &d.Default, (*partCodec).str)
	f.bool(&d.Optional)
	codeList(f, &d.Rules, (*partCodec).rule)
	f.str(&d.PII)
	f.str(&d.Mask)
	f.str(&d.Doc)
	if f.version >= 3 {
		f.str(&d.Stored)
	}
	if f.version >= 4 {
		f.bool(&d.TypedMembers)
		f.bool(&d.AlwaysList)
		f.bool(&d.NullElements)
	}
}

func (f *partCodec) rule(r *Rule) {
	f.str(&r.Name)
	f.strs(&r.Args)
}

func (f *partCodec) block(b *Block) {
	f.str(&b.Name)
	codeString(f, &b.Kind)
	f.str(&b.Prose)
	f.pos(&b.Pos)
	f.str(&b.URI)
	f.str(&b.Format)
	f.str(&b.Contract)
	f.strs(&b.Files)
	codeOptional(f, &b.Connector, (*partCodec).connectorInfo)
	codeOptional(f, &b.ReadOptions, (*partCodec).readOptions)
	f.str(&b.MaxRejected)
	f.str(&b.OnError)
	f.str(&b.DLQ)
	codeOptional(f, &b.Step, (*partCodec).step)
	f.strs(&b.In)
	f.str(&b.Out)
	f.str(&b.Reason)
	f.requires(&b.Requires)
	f.affinity(&b.Affinity)
	codeList(f, &b.Secrets, (*partCodec).secret)
	f.strs(&b.Egress)
	f.strs(&b.Audiences)
	codeOptional(f, &b.Metrics, (*partCodec).metrics)
	codeOptional(f, &b.Annotates, (*partCodec).annotates)
	codeList(f, &b.Quality, (*partCodec).quality)
	f.bool(&b.Mask)
	if f.version >= 3 {
		codeOptional(f, &b.Flow, codeJSON)
	}
	if f.version >= 5 {
		f.int(&b.Workers)
		f.int(&b.TableVersion)
		f.bool(&b.Appends)
		codeList(f, &b.TableColumns, codeJSON)
		codeOptional(f, &b.Range, codeJSON)
	}
	if f.version >= 6 {
		codeOptional(f, &b.Guessed, (*partCodec).guesses)
	}
}

func (f *partCodec) guesses(g *Guesses) {
	f.strs(&g.Types)
	f.strs(&g.NotNull)
	f.bool(&g.NoOtherColumns)
	f.bool(&g.NoTotals)
}

func (f *partCodec) metrics(m *Metrics) {
	f.int(&m.Port)
	f.str(&m.Path)
}

func (f *partCodec) connectorInfo(o *ConnectorInfo) {
	var keys, values []string
	for _, k := range slices.Sorted(maps.Keys(o.Options)) {
		keys, values = append(keys, k), append(values, o.Options[k])
	}
	f.strs(&keys)
	f.strs(&values)
	if f.decoding && len(keys) != len(values) {
		f.err = errCorruptPart
		return
	}
	if f.decoding && len(keys) > 0 {
		o.Options = make(map[string]string, len(keys))
		for i, k := range keys {
			o.Options[k] = values[i]
		}
	}
	f.strs(&o.Hosts)
	f.bool(&o.ExactlyOnce)
	f.bool(&o.Resume)
	f.str(&o.Namespace)
	f.str(&o.Name)
	if f.version >= 3 {
		codeOptional(f, &o.Retry, (*partCodec).retry)
	}
	if f.version >= 5 {
		codeOptional(f, &o.Staging, (*partCodec).staging)
		f.str(&o.Audience)
	}
	if f.version >= 6 {
		f.bool(&o.Replaces)
		f.str(&o.FileOwner)
		f.str((*string)(&o.Deletes))
		f.bool(&o.IsReplaceable)
		f.str(&o.Doubt)
		f.strs(&o.WriterParams)
	}
}

func (f *partCodec) staging(s *Staging) {
	f.int(&s.MaxChunks)
	f.int64(&s.MinChunkBytes)
	f.bool(&s.PrefersPublish)
	f.bool(&s.IgnoresOrder)
	f.bool(&s.KeepsCopy)
	if f.version >= 6 {
		f.bool(&s.EqualChunks)
	}
}

func (f *partCodec) step(s *Step) {
	codeString(f, &s.Kind)
	f.str(&s.Func)
	f.str(&s.GoPkg)
	f.bool(&s.Pointers)
	f.bool(&s.Context)
	f.str(&s.Where)
	f.strs(&s.Fields)
	codeList(f, &s.Exprs, (*partCodec).named)
	f.strs(&s.Key)
	f.str(&s.With)
	codeList(f, &s.On, (*partCodec).joinOn)
	f.str(&s.JoinKind)
	f.strs(&s.By)
	f.int64(&s.N)
	f.float(&s.Fraction)
	f.int64(&s.Seed)
	codeOptional(f, &s.LLM, (*partCodec).llm)
	if f.version >= 3 {
		f.str(&s.Row)
		f.bool(&s.Blocking)
		f.bool(&s.Method)
		codeList(f, &s.Settings, (*partCodec).named)
		codeOptional(f, &s.Retry, (*partCodec).retry)
		codeOptional(f, &s.Timed, codeJSON)
		f.int64((*int64)(&s.Refresh))
		f.strs(&s.SpreadBy)
	}
	if f.version >= 4 {
		codeOptional(f, &s.External, codeJSON)
		f.int64(&s.Offset)
		f.bool(&s.Outer)
		f.bool(&s.RowIfEmpty)
		f.strs(&s.Subtotals)
		codeList(f, &s.Formulas, (*partCodec).named)
		f.int64(&s.MaxRank)
		f.strs(&s.RankBy)
		f.int64((*int64)(&s.Span))
		f.bool(&s.OrNull)
		f.str((*string)(&s.Build))
		f.bool(&s.AsOf)
		f.bool(&s.SQL)
	}
	if f.version >= 5 {
		codeJSON(f, &s.KeyTypes)
	}
}

func (f *partCodec) retry(r *Retry) {
	f.int(&r.Times)
	f.int64(&r.Backoff)
	f.int64(&r.Budget)
}

func (f *partCodec) named(n *Named) {
	f.str(&n.Name)
	f.str(&n.Expr)
	f.str(&n.Type)
}

func (f *partCodec) joinOn(j *JoinOn) {
	f.str(&j.Left)
	f.str(&j.Right)
}

func (f *partCodec) secret(s *Secret) {
	f.str(&s.Path)
	f.str(&s.Env)
	f.str(&s.File)
	f.bool(&s.Auth)
	f.pos(&s.Pos)
}

func (f *partCodec) edge(e *Edge) {
	f.int(&e.ID)
	f.str(&e.From)
	f.str(&e.Port)
	f.str(&e.To)
	f.int(&e.Input)
	f.str(&e.When)
	f.bool(&e.Otherwise)
	f.str(&e.Schema)
	f.bool(&e.Remote)
	f.int(&e.Copy)
	if f.version >= 3 {
		f.int(&e.ToCopy)
		f.str((*string)(&e.Spread))
		f.bool(&e.Partial)
	}
}

func (f *partCodec) slice(s *Slice) {
	f.str(&s.Name)
	f.strs(&s.Blocks)
	f.requires(&s.Requires)
	f.affinity(&s.Affinity)
	codeList(f, &s.Secrets, (*partCodec).secret)
	f.int(&s.Region)
	f.bool(&s.Publish)
	f.bool(&s.List)
	f.int(&s.Copies)
	f.int(&s.Copy)
}

func (f *partCodec) region(r *Region) {
	f.int(&r.ID)
	f.strs(&r.Slices)
}

func (f *partCodec) requires(r *Requires) {
	f.int64(&r.MilliCPU)
	f.int64(&r.Memory)
	f.int64(&r.Disk)
	f.strs(&r.Labels)
	f.int64(&r.TimeSec)
	if f.version >= 3 {
		f.int64(&r.GPUs)
		f.str(&r.GPUType)
	}
}

func (f *partCodec) affinity(a *Affinity) {
	f.str(&a.Label)
	f.strs(&a.ColocateWith)
	f.str(&a.Domain)
	f.bool(&a.SpreadNode)
}
