package packed

import (
	"os"
	"path/filepath"
	"syscall"
)

const (
	FileBytes      = 128 << 20 // a file of this size takes no further blocks
	spareDiskBytes = 512 << 20 // stay free, because a run fails if its history finds no room
)

// ErrFileIsFull says that a file has reached FileBytes.
const ErrFileIsFull = syscall.EFBIG

// AppendIfRoom appends a block to a file, unless the file is full or its disk nearly so.
func AppendIfRoom(path string, block []byte) error {
	if info, err := os.Stat(path); err == nil && info.Size() >= FileBytes {
		return ErrFileIsFull
	}
	var disk syscall.Statfs_t
	if syscall.Statfs(filepath.Dir(path), &disk) == nil && disk.Bavail*uint64(disk.Bsize) < spareDiskBytes {
		return syscall.ENOSPC
	}
	return Append(path, block)
}

// Append uses one write, because other processes may append too. It opens the file anew, because long runs move it.
func Append(path string, block []byte) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o666)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = file.Write(block)
	return err
}
