package admin

import (
	_ "embed" // for openapi.json
	"errors"
	"net/http"
	"net/http/pprof"
	"slices"

	"kingbus/internal/admin/api"
)

// route is an operation with its handler. The mux and openapi.json are generated from all routes.
// A test writes openapi.json (make docs), and fails if the file is out of date.
type route struct {
	api.Operation
	handle http.HandlerFunc
}

// with returns the route with a wrapped handler.
func (r route) with(wrap func(http.HandlerFunc) http.HandlerFunc) route {
	return route{r.Operation, wrap(r.handle)}
}

// routes returns all routes.
func (s *Server) routes(metrics http.HandlerFunc) []route {
	return slices.Concat(
		s.generalRoutes(metrics), s.clusterRoutes(), s.sourceRoutes(), s.protectionRoutes(), s.serverRoutes(),
		s.binlogRoutes(),
		s.archiveRoutes(), s.enrollRoutes(), s.passwordRoutes(), s.tokenRoutes(),
		s.settingRoutes(), s.consoleRoutes(), profiles(),
	)
}

func (s *Server) generalRoutes(metrics http.HandlerFunc) []route {
	return []route{
		serveRaw(api.OpGetIndex, s.index),
		serveRaw(api.OpGetHealth, s.healthz),
		serveRead(s, api.OpGetReadiness, s.readyz),
		serveRaw(api.OpCheckPrimary, s.isPrimary),
		serveRaw(api.OpCheckReplica, s.isReplica),
		serveRaw(api.OpGetOpenAPI, s.openAPI),
		serveRaw(api.OpGetMetrics, metrics),
	}
}

func (s *Server) clusterRoutes() []route {
	return []route{
		serveRead(s, api.OpGetStatus, s.status),
		serveRead(s, api.OpListEvents, s.listEvents),
		serveRead(s, api.OpGetCluster, s.cluster),
		serveChange(s, api.OpAddNode, s.addNode),
		s.serveNamed(api.OpRemoveNode, "remove %s", s.removeNode),
		s.serveNamed(api.OpForgetNode, "note that the disk of %s is wiped", s.forgetNode),
		s.serveNamed(api.OpPromoteNode, "promote %s", s.cfg.Group.Promote),
		s.serveNamed(api.OpTransferLeadership, "make %s the leader", s.cfg.Group.Transfer),
		s.serveAction(api.OpFinishUpgrade, s.finishUpgrade),
		serveLines(s, api.OpVerifyCluster, s.verify),
	}
}

func (s *Server) sourceRoutes() []route {
	return []route{
		serveRead(s, api.OpGetSource, s.source),
		serveRead(s, api.OpListConnections, s.listConnections),
		serveChange(s, api.OpChangeSource, s.changeSource),
		s.serveAction(api.OpResetSource, s.resetSource),
		serveChange(s, api.OpStartSource, s.startSource),
		s.serveAction(api.OpStopSource, s.stopSource),
		s.serveAction(api.OpLeaveSource, s.leaveSource),
		serveLines(s, api.OpBeginHistory, s.newHistory),
		serveExchange(s, api.OpBeginEmergency, s.beginEmergency),
		serveExchange(s, api.OpSetNotifications, s.setNotifications),
		serveExchange(s, api.OpTestNotifications, s.testNotifications),
	}
}

func (s *Server) protectionRoutes() []route {
	return []route{
		serveRead(s, api.OpGetSwitchover, s.lastSwitch),
		serveExchange(s, api.OpStartSwitchover, s.switchSource),
		serveChange(s, api.OpPauseFailover, s.pauseFailover),
		s.serveAction(api.OpResumeFailover, s.resumeFailover),
		serveRead(s, api.OpCheck, s.check),
		serveRead(s, api.OpListAcceptedFindings, s.acceptedFindings),
		serveExchange(s, api.OpAcceptFinding, s.acceptFinding),
		s.serveNamed(api.OpRevokeFinding, "end the acceptance of the finding %s", s.cfg.Servers.Revoke),
	}
}

func (s *Server) serverRoutes() []route {
	return []route{
		serveRead(s, api.OpListServers, s.servers),
		serveChange(s, api.OpAddServer, s.addServer),
		s.serveNamed(api.OpRejoinServer, "make the server %s a replica of kingbus", s.cfg.Servers.Attach),
		serveRead(s, api.OpPlanRebuild, s.planRebuild),
		serveExchange(s, api.OpRebuildServer, s.rebuildServer),
		serveExchange(s, api.OpRewindServer, s.rewindServer),
		serveRead(s, api.OpListRewinds, s.rewinds),
		s.serveFile(api.OpDownloadRewoundTransactions, s.rewoundFile),
		s.serveFile(api.OpDownloadErrantTransactions, s.surplus),
		serveRead(s, api.OpListComparisons, s.comparisons),
		serveExchange(s, api.OpRecordComparison, s.recordComparison),
		serveChange(s, api.OpRecordCompareRun, s.recordCompareRun),
		serveRead(s, api.OpGetMaintenance, s.getMaintenance),
		serveExchange(s, api.OpMaintain, s.maintain),
		serveExchange(s, api.OpHandOver, s.handOver),
		serveChange(s, api.OpChangeServer, s.changeServer),
		serveRead(s, api.OpGetReplicaCA, s.clusterCA),
		serveChange(s, api.OpPutCAFile, s.putCAFile),
		serveChange(s, api.OpPutAuthority, s.putAuthority),
		s.serveNamed(api.OpRemoveServer, "remove the server %s from the managed servers", s.cfg.Servers.Remove),
		serveExchange(s, api.OpPlanRestore, s.planRestore),
		serveExchange(s, api.OpRestoreServer, s.restore),
	}
}

func (s *Server) binlogRoutes() []route {
	return []route{
		serveRead(s, api.OpListBinlogs, s.binlogs),
		serveExchange(s, api.OpPurgeBinlogs, s.purge),
		serveExchange(s, api.OpFindPosition, s.findPlace),
		serveLines(s, api.OpSearchBinlog, s.search),
		serveLines(s, api.OpWriteUndoScript, s.undo),
		serveExchange(s, api.OpDescribeTable, s.describeTable),
		s.serveFile(api.OpDownloadBinlog, s.binlog),
		serveRead(s, api.OpListSlots, s.slots),
		serveChange(s, api.OpCreateSlot, s.createSlot),
		s.serveNamed(api.OpDropSlot, "slot dropped: %s", s.cfg.Slots.Drop),
		serveRead(s, api.OpListReplicas, s.replicas),
		s.serveAction(api.OpKillReplica, s.killReplica),
	}
}

func (s *Server) archiveRoutes() []route {
	return []route{
		serveRead(s, api.OpListArchive, s.listArchive),
		s.serveFile(api.OpDownloadArchivedBinlog, s.archived),
		serveLines(s, api.OpVerifyArchive, s.verifyArchive),
		serveExchange(s, api.OpUploadArchive, s.uploadArchive),
	}
}

func (s *Server) enrollRoutes() []route {
	return []route{
		serveRaw(api.OpGetCA, s.authority).with(s.enrolling),
		serveExchange(s, api.OpCreateJoinToken, s.newJoinToken).with(s.enrolling),
		serveRead(s, api.OpListJoinTokens, s.joinTokens).with(s.enrolling),
		s.serveNamed(api.OpRevokeJoinToken, "revoke the join token %.12s", s.revokeJoinToken).with(s.enrolling),
		serveExchange(s, api.OpRedeemJoinToken, s.redeem).with(s.enrolling),
	}
}

func (s *Server) passwordRoutes() []route {
	return []route{
		serveExchange(s, api.OpReadPasswords, s.readPasswords),
		serveChange(s, api.OpAdvanceRotation, s.advanceRotation),
		serveExchange(s, api.OpKeepBackupPassword, s.keepBackupPassword),
	}
}

func (s *Server) settingRoutes() []route {
	return []route{
		serveRead(s, api.OpListSettings, s.settings),
		serveRead(s, api.OpListVariables, s.variables),
		serveChange(s, api.OpChangeVariables, s.changeVariables),
		serveExchange(s, api.OpPreviewRetention, s.previewRetention),
		serveRead(s, api.OpListUsers, s.users),
		serveChange(s, api.OpCreateUser, s.addUser),
		serveChange(s, api.OpChangeUser, s.changeUser),
		s.serveAction(api.OpDropUser, s.dropUser),
		serveRead(s, api.OpCheckGrants, s.checkGrants),
		serveExchange(s, api.OpReadsSQL, s.readsSQL),
	}
}

func (s *Server) consoleRoutes() []route {
	return []route{
		serveRead(s, api.OpGetTopology, s.getTopology),
		serveRead(s, api.OpGetCommits, s.commits),
		serveRead(s, api.OpListTransactions, s.transactions).with(s.bounded),
		serveRead(s, api.OpGetTransaction, s.events).with(s.bounded),
		serveExchange(s, api.OpCreateLoginCode, s.loginCode),
		serveBody(s, api.OpLogIn, s.login),
		{api.OpLogOut.Operation, s.logout},
		serveRaw(api.OpStreamConsole, s.orFail(s.console.Stream)),
	}
}

// profiles returns the routes of net/http/pprof. Slow profiles extend the server's write deadline themselves.
func profiles() []route {
	return []route{
		serveRaw(api.OpListProfiles, pprof.Index),
		serveRaw(api.OpGetCommandLine, pprof.Cmdline),
		serveRaw(api.OpGetCPUProfile, pprof.Profile),
		serveRaw(api.OpGetSymbols, pprof.Symbol),
		serveRaw(api.OpGetTrace, pprof.Trace),
	}
}

// mux returns the handler of all routes.
func (s *Server) mux(routes []route) http.Handler {
	mux := http.NewServeMux()
	for _, r := range routes {
		handle := s.unlessWaiting(r)
		if r.Needs > api.MayNothing {
			handle = s.guarded(r.Needs, handle)
		}
		mux.HandleFunc(r.Pattern(), s.audited(r.ID, handle))
	}
	return s.unrouted(mux)
}

// unlessWaiting returns the handler of a route. While the node runs only Raft, it answers only for its status, and for
// the end of the upgrade.
func (s *Server) unlessWaiting(r route) http.HandlerFunc {
	always := []string{
		api.OpGetHealth.ID, api.OpGetReadiness.ID, api.OpGetMetrics.ID, api.OpGetStatus.ID, api.OpGetCluster.ID,
		api.OpFinishUpgrade.ID,
	}
	if s.cfg.Waits == nil || slices.Contains(always, r.ID) {
		return r.handle
	}
	return func(w http.ResponseWriter, req *http.Request) {
		if why := s.cfg.Waits(); why != "" {
			s.fail(w, &failure{api.CodeUnavailable, errors.New("this node waits: " + why), "see `kingbus status`"})
			return
		}
		r.handle(w, req)
	}
}

//go:embed openapi.json
var description []byte

func (s *Server) openAPI(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(description) // an error means that the client has disconnected
}
