package mysqlctl

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// EndSince returns how the processes of a server have ended since it wrote a binlog file. "" stands for its first file.
// The result is EndCrash if any of them has crashed, EndStop after only normal stops, and EndOpen if the files show no
// end of a process. It is EndUnknown if a file is gone or hidden. EndSince can wait for a commit.
func (c Conn) EndSince(ctx context.Context, file string) (FileEnd, error) {
	end, err := c.endSince(ctx, file, EndCrash)
	if wire.Alive(err) && !wire.IsCode(err, wire.ErQueryInterrupted) { // another attempt would end alike
		return EndUnknown, nil
	}
	return end, err
}

// OnlyCrashedSince reports whether a server has crashed since it wrote a binlog file, and was never stopped normally.
func (c Conn) OnlyCrashedSince(ctx context.Context, file string) (bool, error) {
	end, err := c.endSince(ctx, file, EndStop)
	return end == EndCrash, err
}

// endSince returns decisive if any process has ended in that way.
func (c Conn) endSince(ctx context.Context, file string, decisive FileEnd) (FileEnd, error) {
	files, err := instance.Rows(ctx, c, "SHOW BINARY LOGS")
	first := slices.IndexFunc(files, func(f map[string]string) bool { return file == "" || f["Log_name"] == file })
	if err != nil || first < 0 {
		return EndUnknown, err
	}
	end := EndOpen
	for i := first; i < len(files)-1; i++ {
		switch last, err := c.closingEvent(ctx, files[i], files[i+1]["Log_name"]); {
		case err != nil:
			return EndUnknown, err
		case last == "":
			end = EndCrash
		case last == "Stop":
			end = EndStop
		}
		if end == decisive {
			break
		}
	}
	return end, nil
}

// closingEvent returns "Stop" or "Rotate" if a row of SHOW BINARY LOGS ends with that event, and otherwise "". Both
// events have a known size, so the server reads only the last bytes of the file.
func (c Conn) closingEvent(ctx context.Context, file map[string]string, next string) (string, error) {
	const (
		columns, kind                            = 6, 2
		stop, rotate, checksum, encryptionHeader = 19, 27, 4, 512
	)
	size, err := strconv.ParseInt(file["File_size"], 10, 64)
	if err != nil {
		return "", fmt.Errorf("the size of the binlog file %s: %w", file["Log_name"], err)
	}
	if file["Encrypted"] == "Yes" {
		size -= encryptionHeader
	}
	for _, length := range []int{stop + checksum, rotate + len(next) + checksum, stop, rotate + len(next)} {
		events, err := c.rows(ctx, columns, fmt.Sprintf("SHOW BINLOG EVENTS IN %s FROM %d LIMIT 1",
			instance.Literal(file["Log_name"]), max(0, size-int64(length))))
		if err != nil && !wire.IsCode(err, wire.ErExecutingCommand) { // that code means that no event begins there
			return "", err
		}
		for _, e := range events {
			if name := string(e[kind]); name == "Stop" || name == "Rotate" {
				return name, nil
			}
		}
	}
	return "", nil
}
