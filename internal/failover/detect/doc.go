// Package detect notices that the source is lost, and collects the facts from which package verdict decides
// whether a failover is safe. It only reads the servers, and writes reports and the roster. The one exception is the
// end of an emergency, for which it calls fleet.Fleet.RemoveEmergencyMarks.
//
// # The states of the leader
//
// No variable holds the state. Reach.Run derives it at each look, from the link, the reports of the voters and the
// roster. So a new leader needs nothing from the former one.
//
//	linked ──▶ asking ──▶ lost ──▶ switching
//	             │        │  ▲
//	             ▼        ▼  │
//	           moving     held
//
// Each state has its condition:
//
//   - Linked: the leader has heard from the source within fleet.MaxSilence. No other node checks the source. A sign of
//     life on the link leads back here from asking, lost and held.
//   - Asking: the source has been silent for that long, or has closed the link. All voters check whether they could
//     follow it (Reach.lostLink). Unless kingbus_failover is auto, no failover follows.
//   - Moving: the leader cannot follow the source, but another voter can, and gets the leadership
//     (Reach.seekSuccessor).
//   - Lost: a majority of the voters has no sign of life from the source (Evidence.Lost).
//   - Held: the source is lost, but no failover begins (Reach.considerFailover). Its process still runs
//     (Monitor.Alive), the last switch is too recent (MayFailOver), the verdict objects (Monitor.Objection), or
//     kingbus_failover_delay has not passed.
//   - Switching: the roster has the beginning of a failover. Package switchover carries it out.
//
// Two states of a source that still replies also lead to switching, unless MayFailOver or the verdict objects:
//
//   - Stalled: two voters have seen a commit hang for kingbus_failover_stalled (hang.go).
//   - Short: it has returned from a power loss without the end of its binlog (short.go).
//
// # How the source has ended
//
// The Monitor of each node keeps a watchdog at the source (watchdog.go). The verdict gets one of these states:
//
//   - verdict.EndUnknown: no node has seen the source end. It may run, or its machine or the network may be gone.
//   - verdict.EndCrash: a watchdog has seen its process crash. The next link ends this state.
//   - verdict.EndShutdown: it is being stopped normally, so it may confirm commits that kingbus lacks. The roster keeps
//     that until kingbus has caught up with the running source.
//   - verdict.EndRead: it was stopped normally, and the link has read its whole binlog (shutdown.go).
//
// After each of the last three, a failover gives the source some time to return before it takes a suspect replica
// (ended.go).
//
// unread.go has all causes for which the source may have confirmed commits that kingbus has not read.
package detect
