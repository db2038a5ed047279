// Package migrate converts what earlier releases stored, at the place where it enters this one.
//
// It promises that a conversion that cannot finish changes nothing, and that its error says what to do.
//
// Neither the compiler nor the engine may import it, so that they need no knowledge of any release.
package migrate
