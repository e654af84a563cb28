package readproxy

import (
	"context"
	"encoding/binary"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/readonly"
	"kingbus/internal/mysql/wire"
)

// Prepared is a statement that is prepared on the read server.
type Prepared struct {
	readonly.Statement

	dialect lexer.Dialect // the dialect when it was prepared
	id      uint32        // the server's number of the statement
}

// Prepare prepares a statement on the read server. The caller forwards the answer to the client.
func (r *Session) Prepare(ctx context.Context, read readonly.Statement) (*Prepared, *wire.Prepared, error) {
	ctx, done := r.cfg.Client.Interruptible(ctx)
	defer done()
	if err := r.ready(ctx, &read); err != nil {
		return nil, nil, err
	}
	answer, err := r.conn.client.Prepare(ctx, read.Limited())
	if err != nil {
		return nil, nil, r.broken(err)
	}
	r.prepared++
	return &Prepared{Statement: read, dialect: r.Dialect(), id: answer.Statement}, answer, nil
}

// Statement forwards COM_STMT_EXECUTE, COM_STMT_FETCH or COM_STMT_RESET. An error is one of the
// client's connection.
func (r *Session) Statement(ctx context.Context, cmd byte, st *Prepared, payload []byte) (Result, error) {
	if err := r.mayRun(st.Statement); err != nil {
		return Result{Refusal: err}, nil
	}
	if err := r.dropUnsuited(r.cfg.Client.Account()); err != nil {
		return Result{Refusal: err}, nil
	}
	// After a change of a table, the server parses the text again, with the session's present
	// settings. With other settings, the same text could be another statement.
	if d := r.Dialect(); cmd == wire.ComStmtExecute && !d.SameText(st.dialect) {
		return Result{Refusal: wire.Errorf(
			wire.ErNotSupportedYet,
			"kingbus: sql_mode or the character set have changed since this statement was prepared: prepare it again",
		)}, nil
	}
	ctx, done := r.cfg.Client.Interruptible(ctx)
	defer done()
	if cmd == wire.ComStmtExecute {
		err := r.connect(ctx)
		if err == nil {
			err = r.prepareFor(ctx, st.Statement)
		}
		if err != nil {
			return Result{Refusal: err}, nil
		}
	}
	return r.relay(ctx, st.command(cmd, payload), false)
}

// Tell forwards COM_STMT_SEND_LONG_DATA or COM_STMT_CLOSE, which have no answer.
func (r *Session) Tell(cmd byte, st *Prepared, payload []byte) {
	if r.conn == nil {
		return
	}
	if cmd == wire.ComStmtClose {
		r.prepared--
	}
	_ = r.conn.client.Command(st.command(cmd, payload)) // the next statement detects a broken connection
}

// command returns a command for the read server. payload begins with the client's number of the
// statement.
func (st *Prepared) command(cmd byte, payload []byte) []byte {
	return append(binary.LittleEndian.AppendUint32([]byte{cmd}, st.id), payload[min(4, len(payload)):]...)
}
