// Package admin groups the procedures that an operator runs from their own machine:
//
//   - clientconfig stores the contexts and their credentials.
//   - bootstrap creates a cluster or recovers one from a backup.
//   - backup takes, inspects, prunes and restores backups.
//   - rotate replaces the cluster's CAs and keys.
//   - upgrade performs rolling upgrades of nodes.
//   - doctor checks a machine or a node for problems.
//
// The procedures parse no flags and never write to the standard streams: they return their results, and report
// progress through a writer or a callback. Their error messages, however, mention flags of the runink command.
//
// Unlike the rest of internal, these packages may import the control plane and the node's packages. Only cmd and
// tools may import them.
package admin
