package child

import (
	"os"
	"syscall"
)

// withoutForks runs f while this process starts no program. A new child has a copy of each file descriptor until
// its exec. So a file or socket that f opens and closes could otherwise stay open.
func withoutForks(f func() error) error {
	// Package os forks once without the lock, to test for pidfd support. FindProcess returns after that test.
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Release()
	}
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return f()
}

// WriteScript writes a script that can run at once. After os.WriteFile, it could fail with "text file busy".
func WriteScript(path, text string, mode os.FileMode) error {
	return withoutForks(func() error { return os.WriteFile(path, []byte(text), mode) })
}
