// Gomysql follows a binlog with go-mysql's canal. See README.md in the parent folder.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strconv"
	"strings"

	"github.com/go-mysql-org/go-mysql/canal"
	"github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
)

// record is one line of the output.
type record struct {
	Event string `json:"event"`
	At    string `json:"at"`
	Time  uint32 `json:"time"`
	Table string `json:"table,omitempty"`
	Rows  string `json:"rows,omitempty"`
	Query string `json:"query,omitempty"`
}

type printer struct {
	canal.DummyEventHandler
	file string
	out  *json.Encoder
}

func (p *printer) OnRotate(_ *replication.EventHeader, e *replication.RotateEvent) error {
	p.file = string(e.NextLogName)
	return nil
}

func (p *printer) OnRow(e *canal.RowsEvent) error {
	r := record{Event: e.Action, Table: e.Table.String()}
	if e.Header != nil { // otherwise, the row is from the dump
		r.At, r.Time = fmt.Sprintf("%s:%d", p.file, e.Header.LogPos), e.Header.Timestamp
	}
	for _, row := range e.Rows {
		for i, value := range row {
			if i < len(e.Table.Columns) {
				r.Rows += e.Table.Columns[i].Name + "="
			}
			r.Rows += fmt.Sprintf("%q ", fmt.Sprint(value))
		}
	}
	return p.out.Encode(r)
}

func (p *printer) OnDDL(h *replication.EventHeader, at mysql.Position, e *replication.QueryEvent) error {
	return p.out.Encode(record{Event: "ddl", At: at.String(), Time: h.Timestamp, Query: string(e.Query)})
}

func run() error {
	id, err := strconv.ParseUint(os.Getenv("CDC_SERVER_ID"), 10, 32)
	if err != nil {
		return err
	}
	cfg := canal.NewDefaultConfig()
	cfg.Addr = "127.0.0.1:" + os.Getenv("CDC_PORT")
	cfg.User, cfg.Password = os.Getenv("CDC_USER"), os.Getenv("CDC_PASSWORD")
	cfg.ServerID = uint32(id)
	cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, nil))
	cfg.Dump.ExecutionPath = os.Getenv("CDC_MYSQLDUMP") // if it is empty, there is no dump
	cfg.Dump.Databases = strings.Fields(os.Getenv("CDC_DATABASES"))
	for _, database := range strings.Fields(os.Getenv("CDC_ONLY")) {
		cfg.IncludeTableRegex = append(cfg.IncludeTableRegex, "^"+database+"[.]")
	}
	c, err := canal.NewCanal(cfg)
	if err != nil {
		return err
	}
	c.SetEventHandler(&printer{out: json.NewEncoder(os.Stdout)})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	if cfg.Dump.ExecutionPath != "" {
		return c.Run()
	}
	file, position, _ := strings.Cut(os.Getenv("CDC_POSITION"), ":")
	at, err := strconv.ParseUint(position, 10, 32)
	if err != nil {
		return err
	}
	return c.RunFrom(mysql.Position{Name: file, Pos: uint32(at)})
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
