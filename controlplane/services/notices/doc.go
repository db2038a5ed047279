// Package notices tells people outside the cluster what happened to their runs. It owns the table of receivers and of
// notices that are owed to them, and the loop on the leader that sends.
//
// It promises: a notice is sent until its receiver has taken it, whatever leaders come and go, because it is written in
// the entry that it is about and deleted after the answer. So a receiver may get one twice, with the same id. A notice
// that nobody took for a day is given up, and the herd's record says so. A slow receiver delays no other herd's.
//
// It connects to nothing but what the herd's allow-list has.
package notices
