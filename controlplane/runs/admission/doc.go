// Package admission turns a submitted plan into a model.Spec, and refuses a run that could never succeed: one with wrong
// parameters, missing content or secrets, connections that its herd may not make, or more than its herd's quota.
//
// It writes nothing. Check is deterministic, because it runs before a submission is proposed and again in its entry.
package admission
