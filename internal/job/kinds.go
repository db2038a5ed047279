package job

// Values of JobScript.kind. A batch script has none.
const (
	// KindProgram runs JobScript.args without a shell.
	KindProgram = "program"
	// KindAllocation runs nothing itself. It lasts while a caller of StepService holds it.
	KindAllocation = "allocation"
)
