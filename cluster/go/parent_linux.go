package main

import (
	"runtime"
	"syscall"
)

func init() { runtime.LockOSThread() } // the signal below is an attribute of the main thread, which must not end

// endWithParent lets the kernel kill this process when its parent ends, also in the middle of a commit.
func endWithParent() {
	syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_PDEATHSIG, uintptr(syscall.SIGKILL), 0)
}
