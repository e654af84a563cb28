// Command image writes a container image with kingbus, without Docker: see packaging/Dockerfile.
package main

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"time"
)

func main() {
	name := flag.String("name", "kingbus:latest", "name and tag of the image")
	version := flag.String("version", "", "version of kingbus, for an annotation")
	arch := flag.String("arch", "amd64", "CPU architecture for which kingbus was built, as Go calls it")
	out := flag.String("o", "bin/kingbus-image.tar", "file for the OCI archive")
	flag.Parse()
	if err := run(*name, *version, *arch, *out); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

// run writes the archive. It must be called in the root of the repository. SOURCE_DATE_EPOCH is the
// time of the image and its files, so that the same program always gives the same image.
func run(name, version, arch, out string) error {
	epoch, _ := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64) // if it is not set, 1970
	text, err := os.ReadFile("packaging/Dockerfile")
	if err != nil {
		return err
	}
	im, err := parse(string(text))
	if err != nil {
		return fmt.Errorf("packaging/Dockerfile: %w", err)
	}
	im.name, im.arch, im.created, im.source = name, arch, time.Unix(epoch, 0).UTC(), "."
	im.version = version
	f, err := os.CreateTemp("bin", "image-")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(f.Name()) }() // it no longer exists after a success
	if err := im.write(f); err != nil {
		return err
	}
	if err := f.Chmod(0o644); err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), out); err != nil {
		return err
	}
	fmt.Println(out)
	return nil
}
