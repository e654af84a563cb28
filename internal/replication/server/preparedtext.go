package server

import (
	"encoding/binary"
	"strings"

	"kingbus/internal/mysql/readonly"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/mysql/wire"
)

// This file has the SQL statements PREPARE, EXECUTE and DEALLOCATE PREPARE.

const (
	errUnknownStmt   = 1243 // ER_UNKNOWN_STMT_HANDLER
	errUnsupportedPS = 1295 // ER_UNSUPPORTED_PS
)

// prepareText executes PREPARE. EXECUTE parses the text again.
func (c *session) prepareText(st *sql.PrepareText) error {
	v, err := c.sql.Eval(st.Text)
	if err != nil {
		return err
	}
	text := strings.Clone(v.Text())
	parsed, params, err := c.sql.Prepare(text)
	if un, ok := parsed.(*sql.Unsupported); ok && err == nil {
		err = notSupported(un.Verb)
	}
	if c.reads.Enabled() && isCode(err, wire.ErParse, wire.ErNotSupportedYet) {
		var read readonly.Statement
		read, err = readonly.Parse(text, c.reads.Dialect())
		params = read.Params
	}
	_ = c.deallocate(st.Name) // PREPARE replaces a statement, even if it fails
	if err != nil {
		return err
	}
	// The name must not keep the text of the PREPARE in memory.
	_, err = c.statements.addNamed(strings.Clone(strings.ToLower(st.Name)), text, params)
	return err
}

// expand returns the text of a prepared statement with the values of EXECUTE.
func (c *session) expand(st *sql.ExecuteText) (string, error) {
	prepared := c.statements.byID[c.statements.named[strings.ToLower(st.Name)]]
	if prepared == nil {
		return "", unknownStatement(st.Name, "EXECUTE")
	}
	var values []sql.Value
	for _, name := range st.Using {
		values = append(values, c.sql.UserVariable(strings.ToLower(name)))
	}
	return c.sql.Expand(prepared.text, values, c.server.cfg.MaxPacket)
}

func (c *session) deallocate(name string) error {
	id, there := c.statements.named[strings.ToLower(name)]
	if !there {
		return unknownStatement(name, "DEALLOCATE PREPARE")
	}
	c.statements.close(binary.LittleEndian.AppendUint32(nil, id))
	return nil
}

func unknownStatement(name, verb string) error {
	return wire.Errorf(errUnknownStmt, "Unknown prepared statement handler (%s) given to %s", clip(name, 64), verb)
}
