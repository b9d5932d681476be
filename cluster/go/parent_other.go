//go:build !linux

package main

func endWithParent() {} // the closed socket ends this process
