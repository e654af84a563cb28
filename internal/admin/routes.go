package admin

import (
	_ "embed" // for openapi.json
	"net/http"
	"slices"

	"kingbus/internal/archive/inspect"
	"kingbus/internal/check"
	"kingbus/internal/health"
	"kingbus/internal/history"
	"kingbus/internal/journal"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/restore"
	"kingbus/internal/search"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/slot"
	"kingbus/internal/settings/variable"
	"kingbus/internal/switchover"
	"kingbus/internal/undo"
)

// route is a request that the API answers. The mux and openapi.json are generated from all routes.
// A test writes openapi.json (make docs), and fails if the file is out of date.
type route struct {
	method, path string // in the syntax of http.ServeMux
	id           string // the operationId; generated clients name their methods after it, so it never changes
	needs        rights // mayNothing makes the route accessible without the token
	handle       http.HandlerFunc
	does         string
	takes        any // a value of the type of the JSON body, or a query; nil if there is none
	answers      any // a value of the type of the JSON answer, a media or a manyOf; nil if there is no answer (204)
}

// media is the media type of an answer that is not JSON.
type media string

// query has the parameters of a request without a body, after the ? of its URL.
type query []parameter

// parameter is a parameter in the path or the query of a URL.
type parameter struct {
	name     string
	of       any // a value of its type; in a query, the default unless the parameter is required
	required bool
	means    string
}

// manyOf is an answer with many lines. Each line is the JSON of a value of this type.
type manyOf struct{ of any }

const (
	plain  media = "text/plain"
	binary media = "application/octet-stream"
)

// routes returns all routes.
func (s *Server) routes(metrics http.HandlerFunc) []route {
	return slices.Concat(
		s.generalRoutes(metrics), s.clusterRoutes(), s.sourceRoutes(), s.protectionRoutes(), s.serverRoutes(),
		s.binlogRoutes(),
		s.archiveRoutes(), s.enrollRoutes(), s.passwordRoutes(),
		s.settingRoutes(), s.consoleRoutes(), profiles(),
	)
}

func (s *Server) generalRoutes(metrics http.HandlerFunc) []route {
	return []route{
		{"GET", "/{$}", "getIndex", mayNothing, s.index, "The version and the list of paths", nil, plain},
		{"GET", "/healthz", "getHealth", mayNothing, s.healthz, "200 as long as the process is alive", nil, plain},
		{
			"GET", "/readyz", "getReadiness", mayNothing, s.readyz,
			"200 if the node is ready to serve replicas, else 503. With the token, the response has the reasons", nil,
			Readiness{},
		},
		{
			"GET", "/primary/{address}", "checkPrimary", mayNothing, s.isPrimary,
			"For load balancers: 200 if the MySQL server at HOST:PORT is the current source, else 503", nil, plain,
		},
		{
			"GET", "/replica/{address}", "checkReplica", mayNothing, s.isReplica,
			"For load balancers: 200 if the managed MySQL server at HOST:PORT is a working replica, else 503", nil,
			plain,
		},
		{
			"GET", "/api/v1/openapi.json", "getOpenAPI", mayNothing, s.openAPI,
			"This description", nil, media("application/json"),
		},
		{"GET", "/metrics", "getMetrics", mayLook, metrics, "Metrics for Prometheus", nil, plain},
	}
}

func (s *Server) clusterRoutes() []route {
	return []route{
		{
			"GET", "/api/v1/status", "getStatus", mayLook, s.status,
			"The status of the node, with everything that `kingbus status` shows", nil, Status{},
		},
		{
			"GET", "/api/v1/events", "listEvents", mayLook, s.listEvents,
			"The last 1,000 events of the cluster, the newest last: failovers, changes of the leader and of " +
				"settings, and more", eventsQuery(), []journal.Event{},
		},
		{
			"GET", "/api/v1/cluster", "getCluster", mayLook, s.cluster,
			"The cluster from the point of view of this node. It is a part of the status", nil, Cluster{},
		},
		{
			"POST", "/api/v1/cluster/nodes", "addNode", mayChange, s.change(s.addNode),
			"Add a node to the cluster, as a learner",
			NewNode{}, nil,
		},
		{
			"DELETE", "/api/v1/cluster/nodes/{name}", "removeNode", mayChange,
			s.changeNamed("remove %s", s.cfg.Group.Remove),
			"Remove a node from the cluster. Its data directory cannot be used again", nil, nil,
		},
		{
			"POST", "/api/v1/cluster/nodes/{name}/promote", "promoteNode", mayChange,
			s.changeNamed("promote %s", s.cfg.Group.Promote),
			"Make a learner a voter. It must have caught up", nil, nil,
		},
		{
			"POST", "/api/v1/cluster/nodes/{name}/lead", "transferLeadership", mayChange,
			s.changeNamed("make %s the leader", s.cfg.Group.Transfer),
			"Make a node the leader", nil, nil,
		},
		{
			"POST", "/api/v1/cluster/verify", "verifyCluster", mayChange, s.verify,
			"Compare the logs of all nodes, entry by entry. The response has lines with the progress, " +
				"and a last line with the result or the error",
			nil, manyOf{VerifyLine{}},
		},
	}
}

func (s *Server) sourceRoutes() []route {
	return []route{
		{
			"GET", "/api/v1/source", "getSource", mayLook, s.source,
			"The source that the cluster follows, and the state of this node's connection", nil, Followed{},
		},
		{
			"PATCH", "/api/v1/source", "changeSource", mayChange, s.change(s.changeSource),
			"Change the source or its settings (CHANGE REPLICATION SOURCE TO). Replication must be stopped, " +
				"except for a change of only the password or only the keys",
			follow.Change{}, nil,
		},
		{
			"DELETE", "/api/v1/source", "resetSource", mayChange, s.change(s.resetSource),
			"Remove the cluster's settings for the source. Replication must be stopped (RESET REPLICA ALL)", nil, nil,
		},
		{
			"POST", "/api/v1/source/start", "startSource", mayChange, s.change(s.startSource),
			"Start replication from the source (START REPLICA)",
			StartSource{}, nil,
		},
		{
			"POST", "/api/v1/source/stop", "stopSource", mayChange, s.change(s.stopSource),
			"Stop replication on all nodes, until it is started again (STOP REPLICA)", nil, nil,
		},
		{
			"POST", "/api/v1/source/new-history", "beginHistory", mayChange, s.newHistory,
			"Follow a source that does not continue the binlog, in a new history (START NEW HISTORY). The response " +
				"has one line with the plan or the error",
			history.Request{}, manyOf{HistoryLine{}},
		},
		{
			"POST", "/api/v1/source/emergency", "beginEmergency", mayChange, s.answered(s.beginEmergency),
			"Without a majority: turn semi-sync off at the source, and let this node lead applications to it",
			switchover.EmergencyRequest{}, switchover.EmergencyRecord{},
		},
	}
}

func (s *Server) protectionRoutes() []route {
	return []route{
		{
			"GET", "/api/v1/source/switch", "getSwitchover", mayLook, s.lastSwitch,
			"The current or last switchover or failover", nil, switchover.Switch{},
		},
		{
			"POST", "/api/v1/source/switch", "startSwitchover", mayChange, s.answered(s.switchSource),
			"Start a switchover that makes a managed server the source", SwitchSource{}, switchover.Switch{},
		},
		{
			"POST", "/api/v1/source/failover-pause", "pauseFailover", mayChange, s.change(s.pauseFailover),
			"Pause automatic failover for some time; this replaces an earlier pause", PauseFailover{}, nil,
		},
		{
			"DELETE", "/api/v1/source/failover-pause", "resumeFailover", mayChange, s.change(s.resumeFailover),
			"End the pause of automatic failover, if there is one", nil, nil,
		},
		{
			"GET", "/api/v1/check", "check", mayLook, s.check,
			"Whether commits are safe, and failover, recovery and CDC would work; with all obstacles and their fixes",
			nil, check.Report{},
		},
		{
			"GET", "/api/v1/accepted-findings", "listAcceptedFindings", mayLook, s.acceptedFindings,
			"The findings that operators have accepted", nil, health.Accepted{},
		},
		{
			"POST", "/api/v1/accepted-findings", "acceptFinding", mayChange, s.answered(s.acceptFinding),
			"Accept the present findings with a code", AcceptFinding{}, health.Findings{},
		},
		{
			"DELETE", "/api/v1/accepted-findings/{name}", "revokeFinding", mayChange,
			s.changeNamed("end the acceptance of the finding %s", s.cfg.Servers.Revoke),
			"End the acceptance of all findings with a code", nil, nil,
		},
	}
}

func (s *Server) serverRoutes() []route {
	return []route{
		{
			"GET", "/api/v1/servers", "listServers", mayLook, s.servers,
			"The managed MySQL servers, and their present state",
			nil, []switchover.Listed{},
		},
		{
			"POST", "/api/v1/servers", "addServer", mayChange, s.change(s.addServer),
			"Add a MySQL server to the managed servers",
			mysqlctl.Server{}, nil,
		},
		{
			"POST", "/api/v1/servers/{name}/rejoin", "rejoinServer", mayChange,
			s.changeNamed("make the server %s a replica of kingbus", s.cfg.Servers.Attach),
			"Make a managed server a replica of kingbus", nil, nil,
		},
		{
			"GET", "/api/v1/servers/{name}/rebuild", "planRebuild", mayLook, s.planRebuild,
			"The donor and the warnings of a rebuild, or why it would be refused", nil, switchover.Rebuild{},
		},
		{
			"POST", "/api/v1/servers/{name}/rebuild", "rebuildServer", mayChange, s.answered(s.rebuildServer),
			"Replace all data of a managed server by a copy of another one (CLONE), and make it a replica of " +
				"kingbus. Repeat the request until the response says that it is done",
			RebuildServer{}, switchover.Rebuild{},
		},
		{
			"POST", "/api/v1/servers/{name}/rewind", "rewindServer", mayChange,
			s.limited(s.rewindServer, maxBody, rewindLimit),
			"Plan or begin the removal of a managed server's errant transactions. The leader then makes it a replica",
			RewindServer{}, switchover.Rewind{},
		},
		{
			"GET", "/api/v1/rewinds", "listRewinds", mayLook, s.rewinds,
			"The last rewinds, oldest first", nil, []switchover.Rewind{},
		},
		{
			"GET", "/api/v1/rewinds/{id}/binlog", "downloadRewoundTransactions", mayRead, s.rewoundFile,
			"The transactions that a rewind has removed, as a binlog file", nil, binary,
		},
		{
			"GET", "/api/v1/servers/{name}/surplus", "downloadErrantTransactions", mayRead, s.surplus,
			"The errant transactions of a managed server, which kingbus lacks, as a binlog file. The server must be " +
				"read-only. The trailer " + SizeTrailer + " has the file's size. If the trailer is missing, the file " +
				"is incomplete",
			nil, binary,
		},
		{
			"PATCH", "/api/v1/servers/{name}", "changeServer", mayChange, s.change(s.changeServer),
			"Change the priority, the password, the CA or the pinned keys of a managed server", ChangeServer{}, nil,
		},
		{
			"DELETE", "/api/v1/servers/{name}", "removeServer", mayChange,
			s.changeNamed("remove the server %s from the managed servers", s.cfg.Servers.Remove),
			"Remove a MySQL server from the managed servers", nil, nil,
		},
		{
			"POST", "/api/v1/restore/plan", "planRestore", mayChange, s.searching(s.planRestore),
			"Find a point in time in the binlog, and check that a MySQL server on which a backup was restored can be " +
				"brought to it. Changes nothing",
			PlanRestore{}, restore.Plan{},
		},
		{
			"POST", "/api/v1/restore", "restoreServer", mayChange, s.searching(s.restore),
			"Bring a MySQL server on which a backup was restored to the end of a plan. Repeat the request until the " +
				"answer says that it is done",
			RestoreServer{}, restore.Progress{},
		},
	}
}

func (s *Server) binlogRoutes() []route {
	return []route{
		{"GET", "/api/v1/binlogs", "listBinlogs", mayLook, s.binlogs, "The binlog files", nil, Binlogs{}},
		{
			"POST", "/api/v1/binlogs/purge", "purgeBinlogs", mayChange, s.answered(s.purge),
			"Remove old binlog files, on all nodes (PURGE BINARY LOGS)", Purge{}, Purged{},
		},
		{
			"POST", "/api/v1/binlogs/find", "findPosition", mayLook, s.searching(s.findPlace),
			"Find the point in the binlog that a time, a GTID or a position names (SHOW BINARY LOG STATUS FOR)",
			Find{}, Place{},
		},
		{
			"POST", "/api/v1/search", "searchBinlog", mayLook, s.search,
			"Find transactions by time, table, kind of change, statement, size or value, the newest first. The " +
				"read-only token gets no statements and rows. To end the search, close the connection",
			search.Request{}, manyOf{SearchLine{}},
		},
		{
			"POST", "/api/v1/undo", "writeUndoScript", mayRead, s.undo,
			"Write a script for the mysql client that reverses transactions. Changes nothing. To end the work, close " +
				"the connection",
			undo.Request{}, manyOf{UndoLine{}},
		},
		{
			"GET", "/api/v1/binlogs/{name}", "downloadBinlog", mayRead, s.binlog,
			"A binlog file with the same content as on a MySQL server. \"current\" is the newest file. The trailer " +
				SizeTrailer +
				" has the file's size. If the trailer is missing, the file is incomplete", nil, binary,
		},
		{
			"GET", "/api/v1/slots", "listSlots", mayLook, s.slots,
			"The slots, and what they hold back", nil, []slot.Status{},
		},
		{
			"POST", "/api/v1/slots", "createSlot", mayChange, s.change(s.createSlot),
			"Create a slot: a consumer for which kingbus keeps binlog while it is down (CREATE SLOT)", NewSlot{}, nil,
		},
		{
			"DELETE", "/api/v1/slots/{name}", "dropSlot", mayChange,
			s.changeNamed("slot dropped: %s", s.cfg.Slots.Drop),
			"Drop a slot (DROP SLOT)", nil, nil,
		},
		{
			"GET", "/api/v1/replicas", "listReplicas", mayLook, s.replicas,
			"The clients that read the binlog from this node", nil,
			Replicas{},
		},
		{
			"DELETE", "/api/v1/replicas/{session}", "killReplica", mayChange, s.change(s.killReplica),
			"End the session of a client that reads the binlog (KILL)", nil, nil,
		},
	}
}

func (s *Server) archiveRoutes() []route {
	return []route{
		{
			"GET", "/api/v1/archive", "listArchive", mayLook, s.listArchive,
			"The binlog files in the archive", nil, inspect.Listing{},
		},
		{
			"GET", "/api/v1/archive/{name}", "downloadArchivedBinlog", mayRead, s.archived,
			"A binlog file from the archive, with the same content as on a MySQL server. The trailer " + SizeTrailer +
				" has the file's size. If the trailer is missing, the file is incomplete", nil, binary,
		},
		{
			"POST", "/api/v1/archive/verify", "verifyArchive", mayChange, s.verifyArchive,
			"Read everything in the archive back, and compare it with the binlog of all nodes. The response has " +
				"lines with the progress, and a last line with the result or the error",
			nil, manyOf{ArchiveLine{}},
		},
	}
}

func (s *Server) settingRoutes() []route {
	return []route{
		{
			"GET", "/api/v1/settings", "listSettings", mayChange, s.settings,
			"The settings with which this node has started, and where each comes from; without passwords", nil,
			[]config.Given{},
		},
		{
			"GET", "/api/v1/variables", "listVariables", mayLook, s.variables,
			"The variables that apply to all nodes and can be changed, with their names in SHOW VARIABLES", nil,
			[]variable.Shown{},
		},
		{
			"PATCH", "/api/v1/variables", "changeVariables", mayChange, s.change(s.changeVariables),
			"Change or reset variables on all nodes (SET PERSIST, RESET PERSIST)",
			VariablesChange{}, nil,
		},
		{"GET", "/api/v1/users", "listUsers", mayLook, s.users, "The accounts", nil, []User{}},
		{
			"POST", "/api/v1/users", "createUser", mayChange, s.change(s.addUser),
			"Create an account (CREATE USER)", UserChange{}, nil,
		},
		{
			"PATCH", "/api/v1/users/{user}/{host}", "changeUser", mayChange, s.change(s.changeUser),
			"Change an account (ALTER USER, GRANT, REVOKE)", UserChange{}, nil,
		},
		{
			"DELETE", "/api/v1/users/{user}/{host}", "dropUser", mayChange, s.change(s.dropUser),
			"Drop an account (DROP USER)", nil, nil,
		},
	}
}

// mux returns the handler of all routes.
func (s *Server) mux(routes []route) http.Handler {
	mux := http.NewServeMux()
	for _, r := range routes {
		handle := r.handle
		if r.needs > mayNothing {
			handle = s.guarded(r.needs, handle)
		}
		mux.HandleFunc(r.method+" "+r.path, handle)
	}
	return s.unrouted(mux)
}

//go:embed openapi.json
var description []byte

func (s *Server) openAPI(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(description) // an error means that the client has disconnected
}
