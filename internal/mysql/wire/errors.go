package wire

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
)

// Codes of server errors, with their names in MySQL's message file (share/messages_to_clients.txt).
const (
	ErConCount                 uint16 = 1040
	ErOutOfResources           uint16 = 1041
	ErBadHost                  uint16 = 1042
	ErHandshake                uint16 = 1043
	ErDBAccessDenied           uint16 = 1044
	ErAccessDenied             uint16 = 1045
	ErAccessDeniedNoPassword   uint16 = 1698
	ErNoDB                     uint16 = 1046
	ErUnknownCom               uint16 = 1047
	ErBadDB                    uint16 = 1049
	ErServerShutdown           uint16 = 1053
	ErBadField                 uint16 = 1054
	ErParse                    uint16 = 1064
	ErEmptyQuery               uint16 = 1065
	ErNoSuchThread             uint16 = 1094
	ErKillDenied               uint16 = 1095
	ErUnknown                  uint16 = 1105
	ErHostIsBlocked            uint16 = 1129
	ErHostNotPrivileged        uint16 = 1130
	ErNonexistingGrant         uint16 = 1141
	ErTableAccessDenied        uint16 = 1142
	ErNoSuchTable              uint16 = 1146
	ErNetPacketTooLarge        uint16 = 1153
	ErNetPacketsOutOfOrder     uint16 = 1156
	ErNetRead                  uint16 = 1158
	ErNetReadInterrupted       uint16 = 1159
	ErNetWrite                 uint16 = 1160
	ErNetWriteInterrupted      uint16 = 1161
	ErNewAbortingConnection    uint16 = 1184
	ErUnknownSystemVariable    uint16 = 1193
	ErWrongArguments           uint16 = 1210
	ErSpecificAccessDenied     uint16 = 1227
	ErWrongValueForVar         uint16 = 1231
	ErNotSupportedYet          uint16 = 1235
	ErSourceFatalReadingBinlog uint16 = 1236 // ER_MASTER_FATAL_ERROR_READING_BINLOG
	ErFileNotFound             uint16 = 29   // EE_FILENOTFOUND
	ErExecutingCommand         uint16 = 1220 // ER_ERROR_WHEN_EXECUTING_COMMAND
	ErNoBinaryLogging          uint16 = 1381
	ErTooManyUserConnections   uint16 = 1203
	ErLockWaitTimeout          uint16 = 1205
	ErUserLimitReached         uint16 = 1226
	ErIncorrectGlobalLocalVar  uint16 = 1238
	ErUnknownStmtHandler       uint16 = 1243
	ErCantCreateUserWithGrant  uint16 = 1410
	ErNotSupportedAuthMode     uint16 = 1251
	ErOptionPreventsStatement  uint16 = 1290
	ErUnknownTimeZone          uint16 = 1298
	ErQueryInterrupted         uint16 = 1317
	ErMaxPreparedStmtCount     uint16 = 1461
	ErPluginIsNotLoaded        uint16 = 1524
	ErSPDoesNotExist           uint16 = 1305
	ErMalformedGTIDSetEncoding uint16 = 1773
	ErMalformedPacket          uint16 = 1835
	ErIncorrectGTIDState       uint16 = 1941 // MariaDB
	ErDuplicateGTIDDomain      uint16 = 1943 // MariaDB
	ErIOThreadMustStop         uint16 = 3021 // ER_REPLICA_IO_THREAD_MUST_STOP
	ErStatementTimeout         uint16 = 1969 // of MariaDB
	ErQueryTimeout             uint16 = 3024
	ErReplicaMustStop          uint16 = 3081 // ER_REPLICA_CHANNEL_MUST_STOP
	ErSecureTransportRequired  uint16 = 3159
	ErRestartRefused           uint16 = 3707 // ER_RESTART_SERVER_FAILED
	ErWrongCompression         uint16 = 3922 // ER_WRONG_COMPRESSION_ALGORITHM_CLIENT
	ErWrongCompressionLevel    uint16 = 3923 // ER_WRONG_COMPRESSION_LEVEL_CLIENT
	ErClientInteractionTimeout uint16 = 4031
	ErMariaDBReplicaSameID     uint16 = 4052 // MariaDB 11: a slave with the same server_id is connected
	ErGlobalConnLimit          uint16 = 4081 // memory limit of all connections
	ErConnLimit                uint16 = 4082 // memory limit of one connection
	maxErrorMessage                   = 511  // MYSQL_ERRMSG_SIZE without its NUL; longer texts are cut
	defaultState                      = "HY000"
)

// Error is an error packet, which a server sends instead of OK. Client methods return it when the
// server refuses a request. Session.WriteError sends it.
type Error struct {
	Code    uint16
	State   string // SQLSTATE, five characters; "" before the login is complete
	Message string
}

// Error formats code, state and text like the mysql client.
func (e *Error) Error() string {
	if e.State == "" {
		return fmt.Sprintf("MySQL error %d: %s", e.Code, e.Message)
	}
	return fmt.Sprintf("MySQL error %d (%s): %s", e.Code, e.State, e.Message)
}

// Errorf returns an Error with MySQL's SQLSTATE for the code.
func Errorf(code uint16, format string, args ...any) *Error {
	return &Error{Code: code, State: sqlState(code), Message: fmt.Sprintf(format, args...)}
}

// Alive reports whether an error proves that a server is running: it has refused a request, or has
// shown a certificate that is not trusted. A server that is shutting down does not count.
func Alive(err error) bool {
	var refusal *Error
	var certificate *tls.CertificateVerificationError
	return errors.As(err, &refusal) && refusal.Code != ErServerShutdown || errors.As(err, &certificate) ||
		errors.Is(err, ErrUntrusted)
}

// Interrupted reports whether an error may come from the network, or from a shutdown. It is then no refusal of this
// client, and may soon end.
func Interrupted(err error) bool {
	const erConnectionKilled = 1927 // MariaDB
	if network, ok := errors.AsType[*net.OpError](err); ok {
		return network.Op != "remote error" // a TLS alert, with which the server refuses this client
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		IsCode(err, ErServerShutdown, ErQueryInterrupted, erConnectionKilled)
}

// LoginDenied reports whether an error of a login can mean a wrong password or an unknown account. For an unknown
// account, a server answers as an arbitrary plugin would: MariaDB's unix_socket, or the disabled mysql_native_password
// of MySQL 8.4.
func LoginDenied(err error) bool {
	return IsCode(err, ErAccessDenied, ErAccessDeniedNoPassword, ErPluginIsNotLoaded)
}

// FailedInitConnect reports whether err is the reply to the first command of a session whose init_connect has failed.
func FailedInitConnect(err error) bool {
	const abortedConnection = 1184
	e, is := errors.AsType[*Error](err)
	return is && e.Code == abortedConnection && strings.Contains(e.Message, "init_connect")
}

// IsCode reports whether err is, or wraps, a server error with one of the codes.
func IsCode(err error, codes ...uint16) bool {
	var e *Error
	return errors.As(err, &e) && slices.Contains(codes, e.Code)
}

func sqlState(code uint16) string {
	switch code {
	case ErConCount, ErNotSupportedAuthMode:
		return "08004"
	case ErBadHost, ErHandshake, ErUnknownCom, ErServerShutdown, ErNetPacketTooLarge, ErNetPacketsOutOfOrder,
		ErNetRead, ErNetReadInterrupted, ErNetWrite, ErNetWriteInterrupted, ErNewAbortingConnection:
		return "08S01"
	case ErAccessDenied:
		return "28000"
	case ErNoDB:
		return "3D000"
	case ErDBAccessDenied, ErBadDB, ErParse, ErEmptyQuery, ErSpecificAccessDenied, ErWrongValueForVar,
		ErNotSupportedYet, ErNonexistingGrant, ErCantCreateUserWithGrant, ErTableAccessDenied, ErSPDoesNotExist,
		ErMaxPreparedStmtCount, ErTooManyUserConnections:
		return "42000"
	case ErBadField:
		return "42S22"
	case ErNoSuchTable:
		return "42S02"
	case ErQueryInterrupted:
		return "70100"
	}
	return defaultState
}

// accessDenied returns MySQL's error for a wrong name or password. It does not tell which one was
// wrong.
func accessDenied(user, host string, withPassword bool) *Error {
	using := "NO"
	if withPassword {
		using = "YES"
	}
	return Errorf(ErAccessDenied, "Access denied for user '%s'@'%s' (using password: %s)",
		strings.ToValidUTF8(user, "?"), host, using)
}

// Errors that callers branch on.
var (
	// ErrMalformed means that a packet violates the protocol.
	ErrMalformed = errors.New("wire: malformed packet")
	// ErrPayloadLength means that the caller wrote more or fewer bytes than it had announced with
	// BeginPayload. This is a bug of the caller, and the connection cannot be used any more.
	ErrPayloadLength = errors.New("wire: payload differs from its announced length")
	// ErrPipelined means that the peer sent unencrypted bytes where TLS must begin. An attacker
	// between the peers could have inserted them.
	ErrPipelined = errors.New("wire: unencrypted data sent ahead of the TLS handshake")
	// ErrTLSRequired means that the configuration requires TLS, and the server does not offer it.
	ErrTLSRequired = errors.New("wire: TLS is required, but the server does not offer it")
	// ErrNoCompression means that the server has none of the requested algorithms.
	ErrNoCompression = errors.New("wire: the server offers none of the compression algorithms that may be used")
	// ErrClearPassword means that the server asks for the password in clear text, and has not proven who it
	// is.
	ErrClearPassword = errors.New("wire: the server asks for the password in clear text, which needs the TLS mode " +
		"pinned or verify-identity")
	// ErrInsecurePassword means that the server asks for the password over an unencrypted
	// connection, and no RSA key may be used (client error 2061).
	ErrInsecurePassword = errors.New("wire: the server asks for the password, but the connection is not encrypted: " +
		"use TLS, or name the server's public key, or allow it to be requested from the server")
	// ErrAuthUnsupported means that the server requires an authentication method that this package
	// refuses or does not support.
	ErrAuthUnsupported = errors.New("wire: authentication method not supported")
	// ErrResultTooLarge means that a result set exceeds ClientConfig.MaxResult.
	ErrResultTooLarge = errors.New("wire: result set is too large")
)

// SequenceError means that a packet has the wrong sequence number. Either bytes were lost or
// inserted, or the peers disagree about where a command began.
type SequenceError struct{ Got, Want byte }

func (e *SequenceError) Error() string {
	return fmt.Sprintf("wire: packets out of order: got number %d, want %d", e.Got, e.Want)
}

// TooLargeError means that a payload exceeds the limit that the reader gave. A server answers it
// with ErNetPacketTooLarge and closes the connection.
type TooLargeError struct {
	Size int // bytes announced so far; the payload may be longer
	Max  int // bytes
}

func (e *TooLargeError) Error() string {
	return fmt.Sprintf("wire: packet of at least %d bytes exceeds the limit of %d", e.Size, e.Max)
}
