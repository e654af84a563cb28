package semisync

import (
	"time"

	"kingbus/internal/mysql/binlog"
)

// If the dump of a semi-sync replica fails, MariaDB holds back the error and the last events. The dump waits in
// Ack_receiver::remove_slave for a thread that only data on the connection can wake.

// nudge sends such data whenever the source is silent, until the connection ends. Its acknowledgement confirms
// nothing, because an empty name sorts before each file.
func (a *answers) nudge() {
	if a.Silence == 0 {
		return
	}
	select {
	case <-a.Ended:
		return
	case <-a.Requested:
	}
	const checks = 6 // within one Silence
	for quiet := 0; ; {
		select {
		case <-a.Ended:
			return
		case <-time.After(a.Silence / checks):
		}
		quiet++
		if a.heard.Swap(false) {
			quiet = 0
		} else if quiet%checks == 0 {
			a.sending.Lock()
			_ = a.Send(AppendAck(nil, binlog.Position{})) // the receiving goroutine gets the error, too
			a.sending.Unlock()
		}
	}
}
