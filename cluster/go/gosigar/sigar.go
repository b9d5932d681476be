// Package sigar replaces the library of this name, which needs a C compiler on macOS. PD's client uses only ProcTime, to
// account for the costs of requests in resource groups.
package sigar

import "syscall"

// ProcTime is the processor time that a process has used, in milliseconds.
type ProcTime struct {
	User, Sys, Total uint64
}

// Get reads the times of this process, the only one that PD's client asks for.
func (p *ProcTime) Get(int) error {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		return err
	}
	p.User = uint64(usage.Utime.Nano() / 1e6)
	p.Sys = uint64(usage.Stime.Nano() / 1e6)
	p.Total = p.User + p.Sys
	return nil
}
