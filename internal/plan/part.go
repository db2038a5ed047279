package plan

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Part maps a partial plan back to the full plan that it was extracted from. A partial plan, or part, covers a
// single region.
type Part struct {
	Region int   `json:"region"`
	Blocks []int `json:"blocks"` // index in the full plan of each block in the part
}

// BlockNumber returns the index that p.Blocks[i] has in the full plan. The frames that slices send to each other
// identify a block by this number, because the number is the same whether a slice runs from a part or from the full
// plan.
func (p *Plan) BlockNumber(i int) int {
	if p.Part == nil {
		return i
	}
	return p.Part.Blocks[i]
}

// BlockByNumber returns the block whose index in the full plan is n, or nil if p does not contain it.
func (p *Plan) BlockByNumber(n int) *Block {
	i := n
	if p.Part != nil {
		at, ok := slices.BinarySearch(p.Part.Blocks, n)
		if !ok {
			return nil
		}
		i = at
	}
	if i < 0 || i >= len(p.Blocks) {
		return nil
	}
	return &p.Blocks[i]
}

// partExtractor extracts the parts of a plan. It indexes the plan once for all regions, which takes 0.2 s for ten
// thousand regions (BenchmarkParts). Scanning the plan once per region would take 79 s.
type partExtractor struct {
	p             *Plan
	slices        map[int][]int       // indices into Plan.Slices by region, in plan order
	blocks        map[int][]int       // indices into Plan.Blocks by region; a shared block is listed under each of its regions
	edges         map[int][]int       // indices into Plan.Edges of the edges within each region
	hasRemoteEdge map[int]bool        // regions connected to another region by a remote edge
	sinkSchemas   map[string][]string // each sink's input schema, taken from the sink's first incoming edge that has a schema
}

func (p *Plan) newPartExtractor() *partExtractor {
	c := &partExtractor{
		p: p, slices: map[int][]int{}, blocks: map[int][]int{}, edges: map[int][]int{}, hasRemoteEdge: map[int]bool{}, sinkSchemas: map[string][]string{},
	}
	for i := range p.Slices {
		r := p.Slices[i].Region
		c.slices[r] = append(c.slices[r], i)
	}
	regionsOf := map[string][]int{} // regions that run each block, in ascending order
	for _, r := range slices.Sorted(maps.Keys(c.slices)) {
		for _, i := range c.slices[r] {
			for _, b := range p.Slices[i].Blocks {
				if rs := regionsOf[b]; len(rs) == 0 || rs[len(rs)-1] != r {
					regionsOf[b] = append(rs, r)
				}
			}
		}
	}
	for i := range p.Edges {
		e := &p.Edges[i]
		if _, ok := c.sinkSchemas[e.To]; !ok && e.Schema != "" {
			c.sinkSchemas[e.To] = []string{e.Schema}
		}
		for _, r := range regionsOf[e.From] {
			if _, ok := slices.BinarySearch(regionsOf[e.To], r); ok {
				c.edges[r] = append(c.edges[r], i)
			} else if e.Remote {
				c.hasRemoteEdge[r] = true
			}
		}
		if !e.Remote {
			continue
		}
		for _, r := range regionsOf[e.To] {
			if _, ok := slices.BinarySearch(regionsOf[e.From], r); !ok {
				c.hasRemoteEdge[r] = true
			}
		}
	}
	for i := range p.Blocks {
		for _, r := range regionsOf[p.Blocks[i].Name] {
			c.blocks[r] = append(c.blocks[r], i)
		}
	}
	return c
}

// extract returns the part of the plan needed to run any slice of a region: the region's slices, their blocks, edges
// and schemas, and all parameters. It omits documentation and the fields that only the scheduler reads.
//
// A part covers a region rather than a single slice, because downstream blocks can affect how a slice handles a row.
// A part does not need other regions, because a stream never leaves its region.
//
// ok is false if the region does not exist or a remote edge connects it to another region.
func (c *partExtractor) extract(region int) (part *Plan, ok bool) {
	if len(c.slices[region]) == 0 || c.hasRemoteEdge[region] {
		return nil, false
	}
	p := c.p
	part = &Plan{
		Version: p.Version, Name: p.Name, Herd: p.Herd, Source: p.Source, Native: p.Native, CodeDigest: p.CodeDigest, Nulls: p.Nulls, Stream: p.Stream,
		Params: p.Params, Schemas: map[string]Schema{}, Regions: []Region{p.Regions[region]}, Part: &Part{Region: region},
		OrdersBranches: p.OrdersBranches, SamplesByFile: p.SamplesByFile, Partitioned: p.Partitioned,
	}
	for _, i := range c.slices[region] {
		s := p.Slices[i]
		s.Affinity = Affinity{}
		part.Slices = append(part.Slices, s)
	}
	usedSchemas, answerSchemas := map[string]bool{}, map[string]bool{}
	for _, i := range c.edges[region] {
		part.Edges = append(part.Edges, p.Edges[i])
		usedSchemas[p.Edges[i].Schema] = true
	}
	for _, i := range c.blocks[region] {
		b := p.Blocks[i]
		b.Prose, b.Requires, b.Affinity = "", Requires{}, Affinity{}
		if b.Kind == KindSink && len(b.In) == 0 {
			// The sink does not declare its input schema, so readers would take the schema from an incoming edge.
			// That edge may be in another region and missing from this part, so record the schema in the block.
			b.In = c.sinkSchemas[b.Name]
		}
		for _, s := range b.Schemas() {
			usedSchemas[s] = true
		}
		if b.UsesLLM() {
			answerSchemas[b.Step.LLM.Answer] = true
		}
		part.Blocks = append(part.Blocks, b)
		part.Part.Blocks = append(part.Part.Blocks, i)
	}
	for name := range usedSchemas {
		s, ok := p.Schemas[name]
		if !ok {
			continue // name is "", meaning no schema
		}
		s.Doc, s.About, s.Fields = "", nil, slices.Clone(s.Fields)
		if !answerSchemas[name] { // keep the field docs of an answer schema, because they are sent to the model
			for i := range s.Fields {
				s.Fields[i].Doc = ""
			}
		}
		part.Schemas[name] = s
	}
	return part, true
}

// ValidatePart is like Validate but for a part of a plan.
func (p *Plan) ValidatePart() error {
	if p.Part == nil || len(p.Part.Blocks) != len(p.Blocks) {
		return fmt.Errorf("not a part of a plan")
	}
	last := -1
	for _, n := range p.Part.Blocks {
		if n <= last {
			return fmt.Errorf("block numbers are not in ascending order")
		}
		last = n
	}
	return p.validate()
}

// partsMagic is the first line of a parts file. It is followed by an index with one "SLICE OFFSET LENGTH" line per
// slice, an empty line, and the parts as encoded by partCodec. Offsets are relative to the end of the empty line.
const partsMagic = "runink parts 3\n"

// Size limits for a parts file, in bytes.
const (
	maxIndexSize = 16 << 20
	// Shared data is repeated in every part, so the parts together can be much larger than the plan. Once this limit
	// is reached, the remaining parts are omitted and their slices run from the full plan.
	maxPartsSize  = 64 << 20
	maxPartOffset = 1 << 30
)

// PartsFile is the name of the parts file, which is next to plan.json in an unpacked bundle. Each version of the
// encoding uses a different name, so a bundle binary built by an earlier release finds no parts file and falls back
// to plan.json.
const PartsFile = "parts-3"

// Parts encodes a valid plan as a parts file, indexed by slice, for ReadPart. A slice that has no part in the file
// runs from the full plan. The output is deterministic.
func (p *Plan) Parts() []byte {
	var index, parts bytes.Buffer
	extractor := p.newPartExtractor()
	for _, r := range p.Regions {
		part, ok := extractor.extract(r.ID)
		if !ok {
			continue
		}
		f := &partCodec{}
		f.plan(part)
		if parts.Len()+len(f.out) > maxPartsSize {
			break
		}
		for _, s := range part.Slices {
			fmt.Fprintf(&index, "%s %d %d\n", s.Name, parts.Len(), len(f.out))
		}
		parts.Write(f.out)
	}
	index.WriteByte('\n')
	return slices.Concat([]byte(partsMagic), index.Bytes(), parts.Bytes())
}

// ReadPart returns the part for the given slice from a file written by Parts. It returns nil and no error if the
// file has no part for that slice.
func ReadPart(file io.ReaderAt, slice string) (*Plan, error) {
	raw, err := findPart(file, slice)
	if raw == nil || err != nil {
		return nil, err
	}
	f, p := &partCodec{in: string(raw), decoding: true}, &Plan{}
	f.plan(p)
	if f.err != nil || f.in != "" {
		return nil, errCorruptPart
	}
	return p, p.ValidatePart()
}

// findPart returns the encoded part for a slice. It reads only as much of the file as it needs, usually a single 8
// KiB block.
func findPart(file io.ReaderAt, slice string) ([]byte, error) {
	buf, end, atEOF := make([]byte, 0, 8<<10), -1, false
	for end < 0 {
		if atEOF || len(buf) > maxIndexSize {
			return nil, fmt.Errorf("the parts index is not terminated")
		}
		if len(buf) == cap(buf) {
			buf = slices.Grow(buf, cap(buf))
		}
		n, err := file.ReadAt(buf[len(buf):cap(buf)], int64(len(buf)))
		atEOF = errors.Is(err, io.EOF)
		if err != nil && !atEOF {
			return nil, err
		}
		buf = buf[:len(buf)+n]
		if !bytes.HasPrefix(buf, []byte(partsMagic)) {
			return nil, fmt.Errorf("not a parts file")
		}
		end = bytes.Index(buf, []byte("\n\n"))
	}
	index, afterIndex := buf[:end+1], buf[end+2:]
	_, line, ok := bytes.Cut(index, []byte("\n"+slice+" "))
	if !ok || slice == "" {
		return nil, nil
	}
	line, _, _ = bytes.Cut(line, []byte("\n"))
	offsetText, lengthText, ok := strings.Cut(string(line), " ")
	offset, err1 := strconv.ParseInt(offsetText, 10, 64)
	length, err2 := strconv.ParseInt(lengthText, 10, 32)
	if !ok || err1 != nil || err2 != nil || offset < 0 || offset > maxPartOffset || length <= 0 || length > maxPartOffset {
		return nil, fmt.Errorf("invalid index entry %q for slice %s", line, slice)
	}
	if offset+length <= int64(len(afterIndex)) {
		return afterIndex[offset : offset+length], nil
	}
	part := make([]byte, length)
	if n, err := file.ReadAt(part, int64(end)+2+offset); n < len(part) {
		return nil, fmt.Errorf("read the part for slice %s: %w", slice, err)
	}
	return part, nil
}
