package rejoin

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
)

// The causes of refusals.

func sound(*site)            {}
func errant(s *site)         { s.two.Executed = shared + "," + ownGTID }
func writable(s *site)       { s.two.Set("read_only=OFF super_read_only=OFF") }
func aliasOfSource(s *site)  { s.two.Set("server_uuid=" + uuidOne) }
func exchanged(s *site)      { s.two.Set("server_uuid=" + uuidOther) }
func rewinding(s *site)      { s.put(s.rewind.Key(), s.rewind) }
func purgedErrant(s *site)   { s.two.copyErr = errors.New("purged") }
func noDonor(s *site)        { s.one.Uncloned = []string{"d.myisam"} }
func noPlugin(s *site)       { s.two.Set("clone_valid_donor_list") }
func unseenEnd(s *site)      { s.former.AddDoubt(roster.DoubtUnseen, "unseen") }
func failedRewind(s *site)   { s.rewind.Error = "disk full" }
func replacedSource(s *site) { s.put(roster.FormerPrefix+"db2", s.former) }

func switching(s *site) {
	s.put(roster.SwitchKey, roster.EncodeSwitch(roster.Switch{ID: 1, To: "db2", Step: roster.StepCheck}))
}

func onlyFollowed(s *site) {
	s.two.Grants, s.two.login.Unguarded = "REPLICATION SLAVE, REPLICATION CLIENT", "it lacks privileges"
	s.put(roster.ServerPrefix+"db2", s.two.login)
}

func answers(query, result string) func(*site) { return func(s *site) { s.two.rows[query] = result } }

func with(causes ...func(*site)) func(*site) {
	return func(s *site) {
		for _, cause := range causes {
			cause(s)
		}
	}
}

// The requests.

func errOf[T any](_ T, err error) error { return err }

func attach(s *site) error  { return s.rejoiner.Attach(s.t.Context(), "db2") }
func rebuild(s *site) error { return errOf(s.rejoiner.Rebuild(s.t.Context(), "db2", gtid.Set{})) }
func forceCopy(s *site) error {
	return errOf(s.rejoiner.ForceCopy(s.t.Context(), "db2", gtid.Set{}, Baseline{Started: 100, Donor: s.set(shared)}))
}
func dryRebuild(s *site) error { return errOf(s.rejoiner.DryRebuild(s.t.Context(), "db2", true)) }
func planRewind(s *site) error { return errOf(s.rejoiner.PlanRewind(s.t.Context(), "db2")) }
func rewind(s *site) error     { return errOf(s.rejoiner.Rewind(s.t.Context(), "db2", s.set(ownGTID))) }
func surplus(s *site) error    { return s.rejoiner.WriteSurplus(s.t.Context(), "db2", io.Discard) }

// afterFence marks a request that makes the server read-only before it can judge it.
func afterFence(request func(*site) error) func(*site) error {
	return func(s *site) error {
		s.fences = true
		return request(s)
	}
}

func TestRebuildRefusals(t *testing.T) {
	for _, request := range []func(*site) error{forceCopy, dryRebuild} {
		refuses(t, request, cases{
			"it is the source":                aliasOfSource,
			roster.ErrBusy.Error():            switching,
			"can only follow it":              onlyFollowed,
			"rewind 1 is at the step":         rewinding,
			"CLONE":                           noPlugin,
			"no managed server can be copied": noDonor,
			"a backup of another one":         (*site).maria,
		})
	}
	refuses(t, forceCopy, cases{"were not saved": errant})
	refuses(t, dryRebuild, cases{"cannot be saved": with(errant, purgedErrant)})
	refuses(t, rebuild, cases{
		"it is the source":     aliasOfSource,
		"still accepts writes": writable,
		"were not saved":       errant,
		"MariaDB has no CLONE": (*site).maria,
		roster.ErrBusy.Error(): with(switching, answers("AS copying", "copying|1")),
	})
}

func TestDryRebuild(t *testing.T) {
	s := newSite(t)
	with(writable, replacedSource, answers("AS erased", "name|shop"))(s)
	revision := s.settings.Revision
	if plan, err := s.rejoiner.DryRebuild(t.Context(), "db2", false); err != nil || plan.From != "" {
		t.Errorf("without a need: %+v, %v", plan, err)
	}
	errant(s)
	plan, err := s.rejoiner.DryRebuild(t.Context(), "db2", true)
	if err != nil || plan.From != "db1" || plan.Errant.Line() != ownGTID || plan.Baseline.Started != 100 ||
		!slices.Equal(plan.Databases, []string{"shop"}) || s.settings.Revision != revision {
		t.Errorf("got %+v, %v", plan, err)
	}
	s.unchanged()
}

func (s *server) got(prefix string) bool {
	return slices.ContainsFunc(s.changes, func(sql string) bool { return strings.HasPrefix(sql, prefix) })
}

// TestForceCopy: neither an earlier copy nor a mere restart fulfils the demand.
func TestForceCopy(t *testing.T) {
	cloned := with(answers("AS purged", "purged|"+shared), answers("SHOW BINARY LOGS", "Log_name|binlog.000001"))
	for i, past := range []func(*site){sound, cloned, answers("AS started", "started|200")} {
		s := newSite(t)
		past(s)
		if err := forceCopy(s); err != nil || !s.two.got("CLONE INSTANCE") {
			t.Errorf("%d: %v after %q", i, err, s.two.changes)
		}
	}
}

// TestForceCopyOvertaken: a switch can choose the server until its replication stops.
func TestForceCopyOvertaken(t *testing.T) {
	s := newSite(t)
	s.catchUp = func() {
		if s.two.got("STOP REPLICA") {
			switching(s)
		}
	}
	if err := forceCopy(s); !errors.Is(err, roster.ErrBusy) || s.two.got("CLONE INSTANCE") {
		t.Errorf("%v after %q", err, s.two.changes)
	}
}

func TestAttachRefusals(t *testing.T) {
	refuses(t, attach, cases{
		"it is the source":        aliasOfSource,
		roster.ErrBusy.Error():    switching,
		"can only follow it":      onlyFollowed,
		"rewind 1 is at the step": rewinding,
		"a replica by itself":     replacedSource,
		"are being replaced":      answers("AS copying", "copying|1"),
		"continues by itself":     with(replacedSource, func(s *site) { s.two.Refuse = map[string]error{"": io.EOF} }),
	})
	refuses(t, afterFence(attach), cases{
		"never got": with(errant, purgedErrant),
		"table grants": func(s *site) {
			s.put(formats.PartialKey, []roster.Partial{{ID: "a", UUID: uuidTwo}})
		},
		"skipped syncs": func(s *site) {
			s.put(formats.UnsyncedKey, []roster.Unsynced{{ID: "a", UUID: uuidTwo}})
		},
		"transactions of its own": with((*site).maria, func(s *site) { s.status.Executed = s.set("0-1-5,0-2-6") }),
		"lacks an older domain":   with((*site).maria, func(s *site) { s.status.Executed = s.set("0-1-5,7-1-1") }),
	})
}

func TestSurplusRefusals(t *testing.T) {
	refuses(t, surplus, cases{
		"it is the source":            aliasOfSource,
		"still accepts writes":        writable,
		"has all of its transactions": sound,
		"rewind 1 is at the step":     rewinding,
	})
}

func TestRewindRefusals(t *testing.T) {
	refuses(t, planRewind, cases{
		"it is the source":    aliasOfSource,
		"in more than errant": func(s *site) { s.status.Imported = s.set(uuidOther + ":1") },
	})
	refuses(t, rewind, cases{"has failed at the step": with(failedRewind, rewinding)})
	refuses(t, afterFence(rewind), cases{
		"does not name":      func(s *site) { s.two.Executed = shared + "," + ownGTID + "-2" },
		"still gets errant":  with(errant, func(s *site) { s.rewind.Plan.Errant = s.set(ownGTID + "-2") }),
		"It needs a rebuild": with(errant, func(s *site) { s.judgement = &mysqlctl.RewindRefusal{Why: "DDL"} }),
		"To allow a rewind":  with(errant, func(s *site) { s.judgement = &mysqlctl.RewindRefusal{Fix: "GRANT"} }),
	})
	begin := func(s *site) error {
		return s.rejoiner.beginRewind(s.t.Context(), s.two.login, &draft{RewindRecord: s.rewind})
	}
	refuses(t, begin, cases{
		roster.ErrBusy.Error():    switching,
		"rewind 1 is at the step": rewinding,
		"in the meantime":         func(s *site) { s.status.Executed = s.set(ownGTID) },
	})
	step := func(s *site) error {
		return s.rejoiner.changeRewound(s.t.Context(), s.two.login, s.rewind, s.CatchUp)
	}
	refuses(t, afterFence(step), cases{"another server answers": exchanged, roster.ErrNoRewind.Error(): sound})
}

// takeBack lets the leader look at db2 as a former source, and returns why it leaves db2 to an operator.
func takeBack(s *site) error {
	s.former.Left = "an earlier look" // so it is fenced already
	s.former.Errant = s.state().Executed.Intersect(s.set(ownGTID))
	replacedSource(s)
	s.must(s.rejoin(s.t.Context(), s.two.login, s.fleet.Now(), false))
	f, _ := s.fleet.Now().Former("db2")
	return errors.New(f.Left)
}

func TestAutomaticRefusals(t *testing.T) {
	restarted := answers("SHOW BINARY LOGS", "file|binlog.000001|binlog.000002")
	accepted := func(s *site) error {
		ctx, c := s.t.Context(), s.conn()
		return checkEnding(ctx, c, s.former, s.set(ownGTID),
			func() (mysqlctl.FileEnd, error) { return c.EndOf(ctx, s.former.End()) })
	}
	refuses(t, takeBack, cases{
		"another server answers":  exchanged,
		"was made writable":       writable,
		"has not set up":          func(s *site) { s.two.Replicate("other", 1, false)["Channel_Name"] = "other" },
		"has lost transactions":   func(s *site) { s.two.Executed = uuidOne + ":1-4" },
		"may not match its GTIDs": func(s *site) { s.former.Vanished, s.two.Variables["sync_binlog"] = true, "0" },
		"since it came back":      func(s *site) { s.two.Executed += "," + uuidOther + ":1" },
		"without transactions":    func(s *site) { s.put(roster.CrashedPrefix+"db2", "d.myisam") },
		"after its rewind":        with(errant, func(s *site) { s.former.Rewound = true }),
		"rejoin is clean":         with(errant, func(s *site) { s.mode = "clean" }),
		"because it stopped": with(
			errant,
			func(s *site) { s.former.AddDoubt(roster.DoubtShutdown, "it stopped") },
		),
		"accepts that":      with(errant, unseenEnd),
		"after its fence":   with(errant, func(s *site) { s.former.Fenced = new(s.set(shared)) }),
		"after its restart": with(errant, answers("LIMIT 3", "a,b,c,d,e,f|,,Previous_gtids,,,"+shared)),
		"does not show a restart": with(errant, func(s *site) {
			s.two.Refuse = map[string]error{"LIMIT 3": wire.Errorf(wire.ErExecutingCommand, "no file")}
		}),
	})
	refuses(t, accepted, cases{
		"in an emergency":       with(unseenEnd, func(s *site) { s.two.Set("init_replica=/*kingbus-emergency*/") }),
		"they still waited":     unseenEnd,
		"a normal stop":         with(unseenEnd, restarted, answers("FROM 100", "a,b,c,d,e,f|,,Stop,,,")),
		"does not show a crash": with(unseenEnd, restarted, answers("FROM 100", "a,b,c,d,e,f|,,Rotate,,,")),
	})
	refuses(t, func(s *site) error { return s.mayRewind(s.two.login, s.former) },
		cases{"MariaDB can confirm": (*site).maria})
}

func TestAutomaticRebuildRefusals(t *testing.T) {
	decide := func(s *site) error {
		errant(s)
		s.former.Fenced = new(s.set(ownGTID))
		if s.judgement == nil {
			s.judgement = &mysqlctl.RewindRefusal{Why: "too large", Rebuildable: true}
		}
		return takeBack(s)
	}
	refuses(t, decide, cases{
		"no other server can be copied": noDonor,
		"CLONE":                         noPlugin,
		"must first save":               func(s *site) { s.noArchive = errors.New("there is no archive") },
		"it needs a rebuild: too large": func(s *site) { s.mode = "rewind" },
		"To allow that":                 func(s *site) { s.judgement = &mysqlctl.RewindRefusal{Fix: "GRANT"} },
	})
	start := func(s *site) error {
		with(errant, rewinding)(s)
		return s.advanceCopy(s.t.Context(), s.two.login, &s.rewind)
	}
	refuses(t, start, cases{
		"another server answers": exchanged,
		"no longer rebuild":      func(s *site) { s.mode = "rewind" },
		"copies have failed":     func(s *site) { s.rewind.Copies = maxCopies },
	})
	for _, request := range []func(*site) error{decide, start} {
		refuses(t, request, cases{
			"rows have differed":      differed(uuidTwo, uuidOne),
			"may have the only right": differed(uuidOther, uuidTwo), // from a server that was removed since
			"binlog filter":           func(s *site) { s.two.DoDB = "shop" },
			"there are warnings":      func(s *site) { s.one.Refuse = map[string]error{" AS uncloned ": denied} },
			"has not applied all":     func(s *site) { s.one.Executed = uuidOne + ":1-4" },
			"neither a tested backup": func(s *site) { s.noBackup = true },
			"lacks EVENT":             func(s *site) { s.two.Grants = strings.ReplaceAll(s.two.Grants, "EVENT, ", "") },
			"prepared XA":             answers("XA RECOVER", "a,b,c,d|1,1,0,0x78"),
			"copies no rows":          answers("'table '", "name,engine|table d.t,MyISAM"),
			"lacks its table d.t":     answers("'table '", "name,engine|table d.t,InnoDB"),
		})
	}
}

var denied = wire.Errorf(1142, "SELECT command denied")
