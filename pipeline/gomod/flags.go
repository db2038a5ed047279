package gomod

// CompileFlags are the flags of every go command that compiles a pipeline's packages. Checking and building use
// the same ones, so that each package is compiled once. A bundle holds neither paths nor debugging information.
func CompileFlags() []string { return []string{"-trimpath", "-gcflags=all=-dwarf=false"} }
