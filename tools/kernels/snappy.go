package main

import (
	"github.com/mmcloughlin/avo/build"
	"github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

// The layout of kernel.snappyTables.
const (
	fromRecent    = 0
	fromMemory    = fromRecent + 18*16
	laterBytes    = fromMemory + 18*16
	shifts        = laterBytes + 18*16
	elementLength = shifts + 3*16
	elementOffset = elementLength + 2
	elementMask   = elementLength + 4
)

// snappy decodes elements without a branch on their kind, which a CPU cannot predict in a page of numbers. It stops
// at the limits, and at any element that is rare or invalid.
//
// The last 16 bytes of output stay in a register. Most copies in such a page come from there, and a load of bytes that
// several stores have just written takes longer than decoding two elements.
func snappy() {
	begin("snappyAVX2", "func(dst, src []byte, d, s, dstLimit, srcLimit int, tables *[18][16]byte) (written, read int)")
	start, tables := base("dst"), word("tables")
	out, in, outLimit, inLimit := pointer("dst", "d"), pointer("src", "s"), pointer("dst", "dstLimit"), pointer("src", "srcLimit")
	tag, size, offset, from, x, y := build.GP64(), build.GP64(), build.GP64(), build.GP64(), build.GP64(), build.GP64()
	block, recent, other := build.XMM(), build.XMM(), build.XMM()
	build.MOVBQZX(operand.Mem{Base: in}, tag)
	build.Label("reload")
	build.VMOVDQU(operand.Mem{Base: out, Disp: -16}, recent)

	build.Label("loop")
	build.CMPQ(in, inLimit)
	build.JAE(operand.LabelRef("done"))
	build.CMPQ(out, outLimit)
	build.JAE(operand.LabelRef("done"))
	element := at(tables, tag, 8)
	build.MOVBQZX(element.Offset(elementLength), size)
	build.MOVL(operand.Mem{Base: in, Disp: 1}, offset.As32())
	build.ANDL(element.Offset(elementMask), offset.As32())
	build.MOVWQZX(element.Offset(elementOffset), x)
	build.ADDQ(x, offset)
	build.JZ(operand.LabelRef("done"))
	build.MOVQ(out, from)
	build.SUBQ(offset, from)
	build.CMPQ(from, start)
	build.JB(operand.LabelRef("done"))

	// Both possible next tags are loaded before the kind is known, which shortens the chain from tag to tag.
	build.MOVQ(tag, x)
	build.SHRQ(operand.Imm(2), x)
	build.LEAQ(operand.Mem{Base: in, Disp: 1}, y)
	build.ANDQ(operand.Imm(3), tag)
	build.CMOVQEQ(y, from)
	build.LEAQ(at(y, tag, 1), in)
	build.MOVBQZX(at(y, tag, 1), tag)
	next := build.GP64()
	build.MOVBQZX(at(y, x, 1).Offset(1), next)
	build.LEAQ(at(y, x, 1).Offset(1), x)
	build.CMOVQEQ(next, tag)
	build.CMOVQEQ(x, in)

	build.MOVL(operand.U32(17), x.As32())
	build.CMPQ(offset, x)
	build.CMOVQCC(x, offset)
	build.CMOVQCS(tables, from) // Any address will do that has not been written lately.
	build.SHLQ(operand.Imm(4), offset)
	build.VMOVDQU(operand.Mem{Base: from}, other)
	build.VPAND(at(tables, offset, 1).Offset(fromMemory), other, other)
	build.VPSHUFB(at(tables, offset, 1).Offset(fromRecent), recent, block)
	build.VPOR(other, block, block)
	build.VMOVDQU(block, operand.Mem{Base: out})
	build.CMPQ(size, x)
	build.JAE(operand.LabelRef("long"))
	build.VPSHUFB(at(tables, size, 1).Offset(shifts+16), recent, recent)
	build.VPSHUFB(at(tables, size, 1).Offset(shifts), block, block)
	build.VPOR(block, recent, recent)
	build.ADDQ(size, out)
	build.JMP(operand.LabelRef("loop"))

	build.Label("long")
	build.CMPQ(offset, operand.U32(17*16))
	build.JB(operand.LabelRef("repeat"))
	for i := 16; i < 64; i += 16 {
		if i == 32 { // Each further load would wait for the stores before it.
			build.CMPQ(size, operand.Imm(32))
			build.JBE(operand.LabelRef("copied"))
		}
		build.VMOVDQU(operand.Mem{Base: from, Disp: i}, block)
		build.VMOVDQU(block, operand.Mem{Base: out, Disp: i})
	}
	build.Label("copied")
	build.ADDQ(size, out)
	build.JMP(operand.LabelRef("reload"))

	build.Label("repeat")
	build.VMOVDQU(at(tables, offset, 1).Offset(laterBytes), other)
	for i := 16; i < 64; i += 16 {
		build.VPSHUFB(other, block, block)
		build.VMOVDQU(block, operand.Mem{Base: out, Disp: i})
	}
	build.ADDQ(size, out)
	build.JMP(operand.LabelRef("reload"))

	build.Label("done")
	returnPositions(out, start, in)
}

// snappyWords decodes pairs of a literal and a copy that have at most eight bytes together. A page of 64-bit numbers has
// such a pair for nearly every value, and a few short copies without a literal. It stops at srcLimit, and at anything else.
//
// A pair is one load and one store of a word, so a later pair can load it without waiting for the cache.
func snappyWords() {
	begin("snappyWordsBMI2", "func(dst, src []byte, d, s, srcLimit int, tables *[18][16]byte) (written, read int)")
	start, tables := base("dst"), word("tables")
	out, in, inLimit := pointer("dst", "d"), pointer("src", "s"), pointer("src", "srcLimit")
	size, bits, element, next, offset, x := build.GP64(), build.GP64(), build.GP64(), build.GP64(), build.GP64(), build.GP64()

	build.Label("loop")
	build.CMPQ(in, inLimit)
	build.JAE(operand.LabelRef("done"))
	build.MOVBQZX(operand.Mem{Base: in}, size)
	build.TESTB(operand.Imm(0xf3), size.As8()) // A literal of one to four bytes has a tag of 0, 4, 8 or 12.
	build.JNZ(operand.LabelRef("alone"))
	build.LEAQ(at(size, size, 1), bits)
	build.SHRXQ(bits, operand.Mem{Base: in, Disp: 2}, element)
	build.ADDQ(operand.Imm(8), bits)
	build.SHRQ(operand.Imm(2), size)
	build.LEAQ(operand.Mem{Base: in, Disp: 3}, next)
	build.ADDQ(size, next)

	// size is one less than the literal's length, bits is that length in bits, and next is after the copy's tag.
	build.Label("copy")
	build.MOVBQZX(element.As8(), x)
	build.MOVBQZX(at(tables, x, 8).Offset(elementLength), offset)
	build.ADDQ(offset, size)
	build.CMPQ(size, operand.Imm(8))
	build.JAE(operand.LabelRef("split"))
	build.MOVQ(element, offset)
	build.SHRQ(operand.Imm(8), offset)
	build.ANDL(at(tables, x, 8).Offset(elementMask), offset.As32())
	build.MOVWQZX(at(tables, x, 8).Offset(elementOffset), x)
	build.ADDQ(x, offset)
	build.CMPQ(offset, operand.Imm(8))
	build.JB(operand.LabelRef("done"))
	build.ANDQ(operand.Imm(3), element) // the size of the copy's operand
	build.JZ(operand.LabelRef("done"))
	build.MOVQ(out, x)
	build.SUBQ(offset, x)
	build.CMPQ(x, start)
	build.JL(operand.LabelRef("done"))

	// The word is loaded as if the copy included the literal, which then replaces its first bytes.
	build.MOVQ(operand.I32(-1), offset)
	build.SHLXQ(bits, offset, offset)
	build.BZHIQ(bits, operand.Mem{Base: in, Disp: 1}, bits)
	build.ANDQ(operand.Mem{Base: x}, offset)
	build.ORQ(bits, offset)
	build.MOVQ(offset, operand.Mem{Base: out})
	build.LEAQ(at(out, size, 1).Offset(1), out)
	build.LEAQ(at(next, element, 1), in)
	build.JMP(operand.LabelRef("loop"))

	build.Label("split") // The literal goes first.
	build.SHRQ(operand.Imm(3), bits)
	build.JZ(operand.LabelRef("done"))
	build.MOVQ(operand.Mem{Base: in, Disp: 1}, x)
	build.MOVQ(x, operand.Mem{Base: out})
	build.ADDQ(bits, out)
	build.LEAQ(at(in, bits, 1).Offset(1), in)

	build.Label("alone")
	build.MOVQ(operand.Mem{Base: in}, element)
	build.MOVQ(operand.I32(-1), size)
	build.XORQ(bits, bits)
	build.LEAQ(operand.Mem{Base: in, Disp: 1}, next)
	build.JMP(operand.LabelRef("copy"))

	build.Label("done")
	returnPositions(out, start, in)
}

// pointer returns the address of an element of a slice of bytes.
func pointer(slice, index string) reg.Register {
	r := word(index)
	build.ADDQ(base(slice), r)
	return r
}

func returnPositions(out, start, in reg.Register) {
	build.SUBQ(start, out)
	build.SUBQ(base("src"), in)
	build.Store(out, build.Return("written"))
	build.Store(in, build.Return("read"))
	build.RET()
}
