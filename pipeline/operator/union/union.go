// Package union is the step union. The engine brings all streams to one input.
package union

import "github.com/runink/runink/pipeline/operator"

func bind(s *operator.Setup) (operator.Operator, error) {
	return operator.Project(s.In(0), s.Out()), nil
}
