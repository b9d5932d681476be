package steps

import (
	"reflect"

	"github.com/tikv/client-go/v2/kv"
)

// These functions also compile against a checkout of client-go that is older than the pinned one.

// ValueOf returns the value that a read has found. Until January 2026 that was no kv.ValueEntry, but the plain bytes.
func ValueOf(entry any) []byte {
	if plain, ok := entry.([]byte); ok || entry == nil {
		return plain
	}
	return reflect.ValueOf(entry).FieldByName("Value").Bytes()
}

// shareLock asks for a shared lock. Only `fuzz` does, which always has the pinned client-go.
func shareLock(attempt *kv.LockCtx) {
	reflect.ValueOf(attempt).Elem().FieldByName("InShareMode").SetBool(true)
}
