package wire

import (
	"context"
	"crypto/rsa"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"kingbus/internal/mysql/version"
)

// Account is what the server role needs to know about an account.
type Account struct {
	Verifier   Verifier
	RequireTLS bool // refuse logins without TLS
	// Host is the host part of the account's name. ID distinguishes the account from earlier
	// accounts with the same name. Both are copied to the Session.
	Host string
	ID   uint64
}

// Accounts looks up accounts. It must be safe for concurrent use, and should take the same time for
// known and unknown names.
type Accounts interface {
	// Account returns the account for a user name and the address (without port) of the client. If
	// there is no such account, it returns false and a decoy, so that the login takes the same
	// steps: see Decoys.
	Account(user, host string) (Account, bool)
}

// AcceptorConfig configures an Acceptor.
type AcceptorConfig struct {
	// Version is the server version in greetings. It must begin with a digit. Clients choose their
	// statements by it.
	Version string
	// VersionNow, if set, returns the version for each greeting and replaces Version. It must begin
	// with a digit, too.
	VersionNow func() string
	Accounts   Accounts
	// Refresh, if set, brings Accounts up to date. It is called before a password is refused. If the
	// account has changed meanwhile, the password is checked again. If Accounts may still be old,
	// Refresh returns the error that the client gets instead of 1045.
	Refresh func(ctx context.Context, nc net.Conn) *Error
	// TLS is offered to clients if it is set: see LoadServerTLS, and package keys.
	TLS *tls.Config
	// RSAKey decrypts the passwords of clients without TLS. Without a key, such a client can log in
	// only if the digest of its password is known: see Verifier.
	RSAKey *rsa.PrivateKey
	// RequireTLS refuses every client without TLS (error 3159).
	RequireTLS bool
	// AllowNative permits mysql_native_password for accounts that have a verifier for it.
	AllowNative bool
	// Compression lists the algorithms that clients may use; AnyAlgorithm if zero. If Uncompressed
	// is not among them, a client that does not compress is refused (error 3922).
	Compression Algorithms
	// HandshakeTimeout bounds the time from accept to the end of the login. If zero, it is 10 s,
	// like MySQL's connect_timeout.
	HandshakeTimeout time.Duration
	// Open, if set, opens the session after the credentials were checked. It may refuse the login
	// with an *Error, for instance because the database does not exist.
	Open func(nc net.Conn, s *Session) error
	// LoggedIn, if set, is called for each successful login, before the client is told.
	LoggedIn func(nc net.Conn)
	// Refused, if set, is called for each login that has named a user, and has failed for any reason.
	Refused func(nc net.Conn, s *Session, err error)
	// Failed, if set, is called for each login with wrong credentials, before the client is told.
	// It may wait until ctx is done, to slow down guessing.
	Failed      func(ctx context.Context, nc net.Conn)
	ReadBuffer  int // bytes, see NewConn
	WriteBuffer int // bytes
}

// Acceptor opens sessions. It is safe for concurrent use; it starts no
// goroutines and has nothing to close.
type Acceptor struct {
	cfg       AcceptorConfig
	publicKey []byte // PEM
	caps      uint32
	cache     digestCache
	hashing   chan struct{} // one token for each slow hash that is being computed
	lastID    atomic.Uint32
}

const defaultHandshakeTimeout = 10 * time.Second

// advertised lists the capabilities that every server offers. TLS and compression are added as
// configured. Query attributes are missing, so COM_QUERY is plain text. Session tracking and
// local files are missing, too.
const advertised = ClientLongPassword | ClientFoundRows | ClientLongFlag | ClientConnectWithDB | ClientNoSchema |
	ClientODBC | ClientIgnoreSpace | ClientProtocol41 | ClientInteractive | ClientIgnoreSigpipe | ClientTransactions |
	ClientSecureConnection | ClientMultiStatements |
	ClientMultiResults | ClientPSMultiResults | ClientPluginAuth | ClientConnectAttrs |
	ClientPluginAuthLenenc | ClientDeprecateEOF

// NewAcceptor checks the configuration and returns an Acceptor.
func NewAcceptor(cfg AcceptorConfig) (*Acceptor, error) {
	if cfg.Version == "" || cfg.Version[0] < '0' || cfg.Version[0] > '9' {
		return nil, fmt.Errorf(
			"wire: server version %q must begin with a digit: clients refuse it otherwise",
			cfg.Version,
		)
	}
	if cfg.Accounts == nil {
		return nil, errors.New("wire: no accounts given")
	}
	if cfg.RequireTLS && cfg.TLS == nil {
		return nil, errors.New("wire: TLS is required but not configured")
	}
	if cfg.HandshakeTimeout <= 0 {
		cfg.HandshakeTimeout = defaultHandshakeTimeout
	}
	if cfg.Compression == 0 {
		cfg.Compression = AnyAlgorithm
	}
	a := &Acceptor{
		cfg: cfg, caps: advertised | cfg.Compression.capabilities(), hashing: make(chan struct{}, hashers()),
	}
	if cfg.TLS != nil {
		a.caps |= ClientSSL
	}
	if cfg.RSAKey != nil {
		var err error
		if a.publicKey, err = publicKeyPEM(&cfg.RSAKey.PublicKey); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// Session is a client that has logged in.
type Session struct {
	*Conn
	ID         uint32 // connection id, unique in this process until it wraps
	User, Host string // Host is the address without port
	// AccountHost is the Account.Host of the account that the client uses.
	AccountHost string
	AccountID   uint64 // Account.ID of the same account
	Database    string
	Plugin      string // authentication plugin that was used
	Attributes  []Attribute
	Collation   uint16 // as sent by the client, not checked
	MaxPacket   uint32
	Version     string // the server version in the greeting

	caps        uint32          // capabilities that both sides have
	compression Compression     // used after the login
	nonce       [nonceSize]byte // sent in the greeting

	// asked is true from the request for the password until the password proves right. If the
	// digest was known, the first answer was wrong. It is also true after the error of Refresh.
	asked bool
}

// Attribute is the value of a connect attribute, "" if the client sent none.
func (s *Session) Attribute(name string) string {
	for _, a := range s.Attributes {
		if a.Name == name {
			return a.Value
		}
	}
	return ""
}

// Reject sends an error instead of the greeting, for instance because of too many connections or a
// shutdown. Then it closes the connection. It takes at most a second.
func Reject(nc net.Conn, e *Error) {
	c := NewConn(nc, minBuf, 2*minBuf)
	defer func() { _ = c.Close() }()
	_ = nc.SetDeadline(time.Now().Add(time.Second))
	_ = c.send(e.encode(false))
}

// Accept sends the greeting on a new connection, starts TLS if the client wants it, and checks the
// login. It gives up after the handshake timeout or when ctx is done. On failure, it sends the
// client an error if the connection still works, and closes nc.
//
// Before the login, the buffers of a connection are small. They grow only with what the client
// sends, to at most 80 KiB.
func (a *Acceptor) Accept(ctx context.Context, nc net.Conn) (*Session, error) {
	ctx, cancel := context.WithTimeout(ctx, a.cfg.HandshakeTimeout)
	defer cancel()
	c := NewConn(nc, minBuf, 2*minBuf)
	stop := c.CloseOn(ctx)
	id := a.nextID()
	s, err := a.login(ctx, c, id)
	if !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = c.Close()
		return nil, fmt.Errorf("login from %s: %w", nc.RemoteAddr(), err)
	}
	c.r.exact = false
	c.r.size = max(orDefault(a.cfg.ReadBuffer, defaultReadBuf), minBuf)
	c.r.buf, c.r.pos, c.r.end, c.r.big = nil, 0, 0, nil // nothing is buffered, see exact
	if err := c.SetWriteBuffer(orDefault(a.cfg.WriteBuffer, defaultWriteBuf)); err != nil {
		_ = c.Close()
		return nil, err
	}
	c.compress(s.compression)
	if c.z != nil {
		c.z.behind = s.numberBehindAck()
	}
	return s, nil
}

func (a *Acceptor) nextID() uint32 {
	for {
		if id := a.lastID.Add(1); id != 0 {
			return id
		}
	}
}

func (a *Acceptor) login(ctx context.Context, c *Conn, id uint32) (*Session, error) {
	c.r.exact = true
	s := &Session{Conn: c, ID: id, Host: hostOf(c.raw), Version: a.cfg.Version}
	if a.cfg.VersionNow != nil {
		s.Version = a.cfg.VersionNow()
	}
	return s, a.conclude(ctx, s, a.handshake(ctx, s))
}

// conclude ends a login and returns err. If err is not nil, it also tells the client, unless the
// connection itself has failed.
func (a *Acceptor) conclude(ctx context.Context, s *Session, err error) error {
	var refusal *Error
	if a.cfg.Refused != nil && err != nil && s.User != "" {
		a.cfg.Refused(s.raw, s, err)
	}
	if a.cfg.Failed != nil && (s.asked || IsCode(err, ErAccessDenied)) {
		a.cfg.Failed(ctx, s.raw)
	}
	if !errors.As(err, &refusal) && errors.Is(err, ErrMalformed) {
		refusal = Errorf(ErHandshake, "Bad handshake")
	}
	if refusal != nil && s.WriteError(refusal) == nil {
		_ = s.Flush()
	}
	return err
}

func hostOf(nc net.Conn) string {
	addr := nc.RemoteAddr()
	if addr == nil || addr.Network() == "unix" || addr.Network() == "pipe" {
		return "localhost"
	}
	if h, _, err := net.SplitHostPort(addr.String()); err == nil {
		return h
	}
	return addr.String()
}

func (a *Acceptor) handshake(ctx context.Context, s *Session) error {
	s.nonce = newNonce()
	g := Greeting{
		Version: s.Version, ConnectionID: s.ID, Nonce: s.nonce[:], Capabilities: a.caps,
		Collation: byte(CollationUTF8MB49), Status: StatusAutocommit, Plugin: PluginCachingSHA2,
	}
	if a.cfg.AllowNative && g.IsMariaDB() {
		// MariaDB's text. MariaDB's tools give up if the server names a plugin that they do not
		// have.
		g.Plugin = PluginNative
	}
	if err := s.send(g.encode()); err != nil {
		return err
	}
	l, err := a.readLogin(ctx, s)
	if err != nil {
		return err
	}
	s.caps = l.caps & a.caps
	if s.compression, err = a.compression(s.caps, l); err != nil {
		return err
	}
	return a.admit(ctx, s, l, g.Plugin)
}

// compression returns how to compress the connection of a client. If client and server have no
// algorithm in common, it returns MySQL's error.
func (a *Acceptor) compression(caps uint32, l *login) (Compression, error) {
	how := agreed(caps, l.zstdLevel)
	if how.Algorithm&a.cfg.Compression == 0 {
		return how, Errorf(ErWrongCompression, "Invalid compression algorithm '%s'.", how.Algorithm)
	}
	if how.Algorithm == Zstd && (how.Level < MinZstdLevel || how.Level > MaxZstdLevel) {
		return how, Errorf(ErWrongCompressionLevel, "Invalid zstd compression level for algorithm 'zstd'.")
	}
	return how, nil
}

// numberBehindAck returns the sequence number that a replica expects in the first pack after an
// event that it has acknowledged. MySQL restarts at 0 after it has sent the acknowledgement.
// MariaDB and MySQL before 8.0.26 give the acknowledgement itself the number 0, so the next pack
// has number 1.
func (s *Session) numberBehindAck() byte {
	if s.Attribute("_client_name") != "libmysql" || !version.Of(s.Attribute("_client_version")).AtLeast(8, 0, 26) {
		return 1
	}
	return 0
}

// admit checks a login, opens the session, and tells the client that it is logged in. greeted is
// explained at authenticate.
func (a *Acceptor) admit(ctx context.Context, s *Session, l *login, greeted string) error {
	s.User, s.Database, s.Attributes = l.user, l.database, l.attributes
	s.Collation, s.MaxPacket = l.collation, l.maxPacket
	if a.cfg.RequireTLS && !s.secure() {
		return Errorf(ErSecureTransportRequired,
			"Connections using insecure transport are prohibited while --require_secure_transport=ON.")
	}
	if err := a.authenticate(ctx, s, l, greeted); err != nil {
		return err
	}
	if a.cfg.Open != nil {
		if err := a.cfg.Open(s.raw, s); err != nil {
			return err
		}
	}
	if a.cfg.LoggedIn != nil {
		a.cfg.LoggedIn(s.raw)
	}
	ok := OK{Status: StatusAutocommit}
	return s.send(ok.encode(headerOK))
}

// readLogin reads the login. It starts TLS first if the client asks for it.
func (a *Acceptor) readLogin(ctx context.Context, s *Session) (*login, error) {
	p, err := s.ReadPacket(maxLogin)
	if err != nil {
		return nil, fmt.Errorf("read login: %w", err)
	}
	l, err := parseLoginHead(p)
	if err != nil {
		return nil, err
	}
	if l.caps&ClientProtocol41 != 0 {
		s.caps = ClientProtocol41 // so that errors carry an SQLSTATE
	}
	if l.caps&ClientSSL != 0 {
		if a.cfg.TLS == nil || len(p) != sslRequestSize {
			return nil, fmt.Errorf("request for TLS: %w", ErrMalformed)
		}
		if err := s.startTLS(ctx, a.cfg.TLS, true); err != nil {
			return nil, err
		}
		if p, err = s.ReadPacket(maxLogin); err != nil {
			return nil, fmt.Errorf("read login: %w", err)
		}
		if l, err = parseLoginHead(p); err != nil {
			return nil, err
		}
	}
	if need := ClientProtocol41 | ClientSecureConnection; l.caps&need != need {
		return nil, unsupportedClient()
	}
	return parseLogin(p)
}

func unsupportedClient() *Error {
	return Errorf(ErNotSupportedAuthMode,
		"Client does not support authentication protocol requested by server; consider upgrading MySQL client")
}
