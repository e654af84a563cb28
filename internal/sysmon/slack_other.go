//go:build !linux

package sysmon

// Slow does nothing outside of Linux.
func Slow() {}

// Exempt does nothing outside of Linux.
func Exempt() {}
