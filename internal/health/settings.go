package health

import (
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/sysvar"
)

// OtherSettings is the code for a replica at which statements would behave differently.
const OtherSettings = "other_settings"

// machineZone is the only one of StoringVariables that no statement can set.
const machineZone = "system_time_zone"

// StoringVariables returns the variables with which the same statement stores other data. The order is one in which
// they can be set, because a character set resets the collation.
func StoringVariables() []string {
	return []string{"time_zone", "sql_mode", "character_set_server", "collation_server", machineZone}
}

// storingValue returns the value of such a variable in a form that is equal wherever the effect is.
func storingValue(s *instance.State, name string) string {
	switch value := s.Variables[name]; {
	case name == machineZone:
		return sysvar.StandardZone(value)
	case name != "time_zone":
		return strings.Replace(value, "utf8mb3", "utf8", 1)
	case value == "UTC", value == "SYSTEM" && s.Variables[machineZone] == "UTC":
		return "+00:00"
	}
	return s.Variables[name]
}

// storesOtherData reports whether a difference in a variable changes what applications store.
func (c *Case) storesOtherData(name string) bool {
	if name == machineZone && c.knowsMachineZones() {
		return c.MachineZone != c.Source.MachineZone
	}
	if !slices.Contains(StoringVariables(), name) || c.differs(name) == "" {
		return false
	}
	return storingValue(&c.State, name) != storingValue(c.Source, name)
}

// knowsMachineZones reports whether the offsets of both machines are known. Otherwise, their abbreviations count.
func (c *Case) knowsMachineZones() bool { return c.MachineZone != "" && c.Source.MachineZone != "" }

// usesOtherMachineZone reports whether the replica would be in another zone even with the time_zone of the source.
func (c *Case) usesOtherMachineZone() bool {
	return c.Source.Variables["time_zone"] == "SYSTEM" && c.storesOtherData(machineZone) &&
		(c.Variables["time_zone"] == "SYSTEM" || c.storesOtherData("time_zone"))
}

// NeededZone returns the named time zone that a failover would set at a replica, or "". All servers know the others.
func (c *Case) NeededZone() string {
	zone := c.Source.Variables["time_zone"]
	if zone == "SYSTEM" || strings.IndexAny(zone, "+-") == 0 || !c.storesOtherData("time_zone") {
		return ""
	}
	return zone
}

// optionsAdvice puts the change first, because the replica may be the server that has the right value.
const optionsAdvice = "If you are changing an option, finish that at both servers: see docs/change-option.md. If the " +
	"replica has never got the source's options, `kingbus server options --all` prints them on the source's machine, " +
	"and `kingbus server install --options FILE` installs them on the replica's"

// otherSettings refuses a switchover for StoringVariables, and only warns of the others. A failover sets the former,
// so it waits only for the zone of the machine, and for a named zone that the replica lacks.
func otherSettings(c *Case) (all Findings) {
	names := sysvar.With(sysvar.Statements)
	if c.usesOtherMachineZone() {
		names = append(names, machineZone)
	}
	if !c.Has("transaction_isolation") || !c.Source.Has("transaction_isolation") {
		names = append(names, "tx_isolation") // before MariaDB 11.1
	}
	for _, name := range names {
		f := Finding{
			Text:   c.differs(name),
			Next:   "give both the same value, or applications behave differently after a switchover. " + optionsAdvice,
			Detail: name + " = " + c.Variables[name] + " after " + c.Source.Variables[name], spares: promotion,
		}
		f.Variable = name
		if name == machineZone && c.knowsMachineZones() {
			f.Text = fmt.Sprintf("its system_time_zone '%s' has the offsets %s in January and July, and the source's "+
				"'%s' has %s", c.Variables[name], c.MachineZone, c.Source.Variables[name], c.Source.MachineZone)
		}
		switch {
		case f.Text == "":
			continue
		case sysvar.Is(name, sysvar.Secret):
			f.Text = "its " + name + " differs from that of the source"
		case name == machineZone: // an acceptance must outlast the summer, and the loss of the offsets
			f.Detail = name + " = " + storingValue(&c.State, name) + " after " + storingValue(c.Source, name)
			f.Next, f.spares = "new rows would get other times, and no failover can change that. Give its machine "+
				"the zone of the source's with timedatectl, and restart the server", 0
		case c.storesOtherData(name):
			f.Next = "give both the same value, or applications store other data after a switchover. " + optionsAdvice
			f.Assign, f.spares = Assignment{name, c.Source.Variables[name]}, BlocksFailover
			if name == "time_zone" && c.LacksZone {
				f.Text += ", which it does not know"
				f.Next, f.spares = "a failover cannot set that zone, and would wait. Load the output of "+
					"mysql_tzinfo_to_sql there with `"+strings.Join(c.Unlogged("STATEMENTS"), "; ")+"`, and "+f.Next, 0
			}
		}
		if name != machineZone { // it blocks each promotion, and its name changes with the season
			f.Lacks = c.lacks(LacksVariable, name)
		}
		all = append(all, f)
	}
	return all
}

// Assignment is a value for a global variable.
type Assignment struct{ Name, Value string }

// Assignments returns the values of the source that a failover sets at a replica with these findings.
func (l Findings) Assignments() (all []Assignment) {
	for _, name := range StoringVariables() {
		for _, f := range l.Open() {
			if f.Assign.Name == name {
				all = append(all, f.Assign)
			}
		}
	}
	return all
}
