package main

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// image is an image with one layer.
type image struct {
	name, arch string
	version    string // of kingbus
	created    time.Time
	source     string // the folder for /src
	copies     []fileCopy
	config     v1.Config
}

// fileCopy is a file, or an empty folder, that the image gets.
type fileCopy struct {
	from, to string
	uid, gid int
}

// parse reads the last stage of a Dockerfile. It knows the instructions that kingbus needs, and
// refuses all others.
func parse(text string) (*image, error) {
	im := &image{}
	n := 0
	for line := range strings.Lines(text) {
		n++
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		name, rest, _ := strings.Cut(line, " ")
		if name == "FROM" {
			im = &image{config: v1.Config{ExposedPorts: map[string]struct{}{}, Volumes: map[string]struct{}{}}}
			if rest != "scratch" {
				im = nil // another stage
			}
			continue
		}
		if im == nil {
			continue
		}
		if err := im.instruct(name, strings.TrimSpace(rest)); err != nil {
			return nil, fmt.Errorf("line %d: %s: %w", n, name, err)
		}
	}
	if im == nil || im.config.Entrypoint == nil {
		return nil, fmt.Errorf("the last stage must be FROM scratch, with an ENTRYPOINT")
	}
	return im, nil
}

func (im *image) instruct(name, rest string) error {
	c := &im.config
	switch words := strings.Fields(rest); name {
	case "COPY":
		return im.copy(words)
	case "USER":
		c.User = rest
	case "STOPSIGNAL":
		c.StopSignal = rest
	case "VOLUME":
		for _, w := range words {
			c.Volumes[w] = struct{}{}
		}
	case "EXPOSE":
		for _, w := range words {
			c.ExposedPorts[w+"/tcp"] = struct{}{}
		}
	case "ENV":
		c.Env = append(c.Env, words...)
	case "ENTRYPOINT":
		return json.Unmarshal([]byte(rest), &c.Entrypoint)
	case "CMD":
		return json.Unmarshal([]byte(rest), &c.Cmd)
	case "HEALTHCHECK":
		return setHealthcheck(c, rest)
	default:
		return fmt.Errorf("packaging/image does not know this instruction")
	}
	return nil
}

func (im *image) copy(words []string) error {
	var c fileCopy
	for len(words) > 2 {
		flag, value, _ := strings.Cut(words[0], "=")
		switch flag {
		case "--from":
		case "--chown":
			uid, gid, _ := strings.Cut(value, ":")
			var err error
			if c.uid, err = strconv.Atoi(uid); err != nil {
				return err
			}
			if c.gid, err = strconv.Atoi(gid); err != nil {
				return err
			}
		default:
			return fmt.Errorf("packaging/image does not know %s", words[0])
		}
		words = words[1:]
	}
	if len(words) != 2 || strings.HasSuffix(words[1], "/") {
		return fmt.Errorf("give one source, and the whole path of its copy")
	}
	c.from, c.to = words[0], words[1]
	im.copies = append(im.copies, c)
	return nil
}

func setHealthcheck(c *v1.Config, rest string) error {
	flags, command, found := strings.Cut(rest, "CMD ")
	if !found {
		return fmt.Errorf("there is no CMD")
	}
	h := &v1.HealthConfig{}
	times := map[string]*time.Duration{
		"--interval": &h.Interval, "--timeout": &h.Timeout, "--start-period": &h.StartPeriod,
	}
	for _, flag := range strings.Fields(flags) {
		name, value, _ := strings.Cut(flag, "=")
		into, known := times[name]
		if !known {
			return fmt.Errorf("packaging/image does not know %s", name)
		}
		var err error
		if *into, err = time.ParseDuration(value); err != nil {
			return err
		}
	}
	if err := json.Unmarshal([]byte(command), &h.Test); err != nil {
		return err
	}
	h.Test = append([]string{"CMD"}, h.Test...)
	c.Healthcheck = h
	return nil
}
