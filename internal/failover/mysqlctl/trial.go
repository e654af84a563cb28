package mysqlctl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/instance"
)

// A server does not show the password of its channel, so nobody can undo a change of the source. Therefore a
// replica of another server first connects to kingbus on a second channel, which applies nothing.

// ErrNotMoved is returned for a server whose channel was left as it is.
var ErrNotMoved = errors.New("its replication channel was not changed")

// trialTime is how long a replica may take to get a response from one node.
const trialTime = 4 * time.Second

// erTLS is CR_SSL_CONNECTION_ERROR, as Last_IO_Errno shows it.
const erTLS = "2026"

// tlsOptions are the options of a channel for the certificates of its source, and their columns. MariaDB
// has the first seven.
var tlsOptions = [][2]string{
	{"SSL_CA", "Source_SSL_CA_File"}, {"SSL_CAPATH", "Source_SSL_CA_Path"}, {"SSL_CERT", "Source_SSL_Cert"},
	{"SSL_KEY", "Source_SSL_Key"}, {"SSL_CIPHER", "Source_SSL_Cipher"}, {"SSL_CRL", "Source_SSL_Crl"},
	{"SSL_CRLPATH", "Source_SSL_Crlpath"}, {"TLS_VERSION", "Source_TLS_Version"},
}

// tlsOf returns the TLS options of a channel, each after a comma. For nil, they have their defaults.
func tlsOf(channel instance.Channel, maria bool) string {
	word, options, text := "MASTER", tlsOptions[:7], ""
	if !maria {
		word, options, text = "SOURCE", tlsOptions, ", SOURCE_SSL_VERIFY_SERVER_CERT = 0"
		if channel["Source_SSL_Verify_Server_Cert"] == "Yes" {
			text = ", SOURCE_SSL_VERIFY_SERVER_CERT = 1"
		}
	}
	for _, o := range options {
		value := channel[o[1]]
		if o[0] == "TLS_VERSION" && value == "" { // the default of a new channel
			value = "TLSv1.2,TLSv1.3"
		}
		text += ", " + word + "_" + o[0] + " = " + instance.Literal(value)
	}
	return text
}

// Try returns ErrNotMoved unless the server gets the binlog from a node with the options of its channel.
// If only its TLS options prevent that, the result makes Attach remove them.
func (c Conn) Try(ctx context.Context, st instance.State, from Replication) (_ Replication, err error) {
	if ofNode(st.Channel, from.Nodes) { // a server refuses two channels from one address
		return from, nil
	}
	if slices.ContainsFunc(st.Others, instance.Channel.IsTrial) {
		if err := c.endTrial(ctx); err != nil {
			return from, err
		}
	}
	own, plain := tlsOf(st.Channel, c.MariaDB()), tlsOf(nil, c.MariaDB())
	var causes []string
	for i := range from.Nodes {
		next := from
		next.Nodes = slices.Concat(from.Nodes[i:], from.Nodes[:i])
		failed, err := c.trial(ctx, next, own+routeOf(st.Channel))
		if err == nil && failed["Last_IO_Errno"] == erTLS && own != plain {
			next.tls = plain
			failed, err = c.trial(ctx, next, plain+routeOf(st.Channel))
		}
		if err == nil && failed == nil {
			return next, nil
		}
		if err != nil {
			causes = append(causes, ": "+err.Error())
			break
		}
		causes = append(causes, whyNotReceiving(failed))
		if end, limited := ctx.Deadline(); limited && time.Until(end) < trialTime {
			break
		}
	}
	return from, fmt.Errorf("%w, because a test has got no binlog%s", ErrNotMoved, causes[0])
}

// routeOf returns the options with which a MySQL channel chooses its network, each after a comma.
func routeOf(channel instance.Channel) (text string) {
	for _, column := range []string{"Source_Bind", "Network_Namespace"} {
		if channel[column] != "" {
			text += ", " + strings.ToUpper(column) + " = " + instance.Literal(channel[column])
		}
	}
	return text
}

// trial connects to the first node. It returns the status of the channel if that has failed.
func (c Conn) trial(ctx context.Context, from Replication, options string) (failed instance.Channel, err error) {
	// If this node dies now, the server starts the channel after a restart. It must not apply anything then.
	const name, never = "'" + instance.TrialChannel + "'", "_DELAY = 2147483647"
	statements := []string{
		changeSource(from) + options + ", SOURCE" + never + " FOR CHANNEL " + name,
		"START REPLICA IO_THREAD FOR CHANNEL " + name,
	}
	if c.MariaDB() {
		statements = []string{
			strings.Replace(mariaFollow(from), " TO ", " "+name+" TO ", 1) + options + ", MASTER" + never,
			"START SLAVE " + name + " IO_THREAD",
		}
	}
	defer func() { err = errors.Join(err, c.endTrial(ctx)) }()
	if err := c.exec(ctx, statements...); err != nil {
		return nil, err
	}
	for end := time.Now().Add(trialTime); ; time.Sleep(20 * time.Millisecond) {
		st, err := instance.Need(ctx, c, instance.Channels)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(st.Others, instance.Channel.IsTrial)
		if i < 0 {
			return nil, errors.New("another command has ended the test")
		}
		switch ch, late := st.Others[i], overdue(st.Others[i], end); {
		case receives(ch, late):
			return nil, nil //nolint:nilnil // it has not failed
		case late || ch["Replica_IO_Running"] == "No" || ch["Last_IO_Errno"] == erTLS:
			return ch, nil
		}
	}
}

// endTrial removes the channel, also if ctx has ended.
func (c Conn) endTrial(ctx context.Context) error {
	const name = "'" + instance.TrialChannel + "'"
	statements := []string{"STOP REPLICA FOR CHANNEL " + name, "RESET REPLICA ALL FOR CHANNEL " + name}
	if c.MariaDB() {
		statements = []string{"STOP SLAVE " + name, "RESET SLAVE " + name + " ALL"}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), answerTime)
	defer cancel()
	other, err := c.again(ctx)
	if err == nil {
		err = other.ExecAll(ctx, statements...)
		_ = other.Close()
	}
	if err != nil {
		return fmt.Errorf("%w. If the channel %s remains, run %s", err, name, strings.Join(statements, "; "))
	}
	return nil
}
