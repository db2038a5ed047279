package countkeys

import "github.com/runink/runink/pipeline/operator"

// Def is the step.
var Def = operator.Def{Name: "count-keys", Bind: bind}
