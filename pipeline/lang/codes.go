package lang

// Code identifies a kind of diagnostic. A released code never changes its meaning.
type Code string

// Diagnostic codes. 1xx covers syntax and vocabulary; 2xx names, streams and types; 3xx Go code; and 9xx language
// features that are not implemented.
const (
	CodeLine       Code = "E101" // unrecognized line
	CodeUnclosed   Code = "E102" // annotation without a closing parenthesis
	CodeString     Code = "E103" // malformed string or value
	CodeArgs       Code = "E104" // misordered or repeated arguments
	CodeTable      Code = "E105" // malformed table
	CodeEncoding   Code = "E106" // invalid UTF-8
	CodeAnnotation Code = "E110" // unknown annotation
	CodeKey        Code = "E111" // unknown key
	CodeValue      Code = "E112" // missing or invalid value
	CodeBlock      Code = "E113" // block with no head or with two heads
	CodeMisplaced  Code = "E114" // annotation in a position where it is not allowed

	CodeStream    Code = "E201" // unknown stream
	CodeAmbiguous Code = "E202" // no current stream, or more than one
	CodeStep      Code = "E203" // unknown step
	CodeField     Code = "E204" // missing field
	CodeType      Code = "E205" // type mismatch across an edge
	CodeSignature Code = "E206" // Go function without a valid step signature
	CodeRouting   Code = "E207" // rows that no reader consumes
	CodeFailure   Code = "E208" // failure path without a destination
	CodeExpr      Code = "E209" // invalid expression
	CodeDuplicate Code = "E210" // duplicate name
	CodeParam     Code = "E211" // unknown or invalid parameter
	CodeContract  Code = "E212" // unknown contract
	CodeSchema    Code = "E213" // invalid contract
	CodePlacement Code = "E214" // invalid @requires or @affinity
	CodeExamples  Code = "E215" // invalid Examples table
	CodeURI       Code = "E216" // invalid source or sink URI
	CodeSize      Code = "E217" // exceeds a cluster limit; see docs/reference/limits.md
	CodePII       Code = "E218" // personal data that would leak or cannot be masked
	CodeStreaming Code = "E219" // operation that is not supported on an unbounded stream
	CodeSQL       Code = "E220" // invalid or unsupported SQL
	CodeProject   Code = "E221" // invalid runink.yaml, or pipelines of a project that contradict each other

	CodeWriterFailed Code = "E222" // table whose writer in the project has errors
	CodeUse          Code = "E223" // invalid @use

	CodeGo       Code = "E301" // Go package that does not build
	CodeGoModule Code = "E302" // missing Go module or Go toolchain

	CodeNotImplemented Code = "E901" // part of the language, but not implemented yet
)
