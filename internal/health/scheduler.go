package health

import (
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
)

const scheduler = "event_scheduler"

func eventsStopped(c *Case) Findings {
	f := c.setting(scheduler, "ON", "its enabled events do not run, because event_scheduler is "+c.Variables[scheduler])
	if f.Detail = c.Variables[scheduler]; f.Detail == "DISABLED" {
		f.SQL, f.Config = nil, []string{scheduler + " = ON"}
	}
	f.Next = "first check in information_schema.events that each of them should run"
	return when(c.HasEvents && c.Has(scheduler) && c.Variables[scheduler] != "ON" && !c.ReadOnly, f)
}

// otherEvents says why a promotion would not move exactly the running events of the source.
func otherEvents(c *Case) Findings {
	hasEvents := c.HasEvents || len(c.Source.Inventory.Lists[instance.EnabledEvents]) > 0
	if !hasEvents || !c.Has(scheduler) || !c.Source.Has(scheduler) {
		return nil
	}
	runs, ran := c.Variables[scheduler] == "ON", c.Source.Variables[scheduler] == "ON"
	own := c.Inventory.Beyond(c.Source.Inventory, instance.EnabledEvents)
	shared := slices.DeleteFunc(slices.Clone(c.Inventory.Lists[instance.EnabledEvents]),
		func(name string) bool { return !c.Source.Inventory.Has(instance.EnabledEvents, name) })
	switch {
	case !ran:
		return when(runs, Finding{
			Text: "a promotion would start events that do not run at the source, because its event_scheduler is ON",
			Next: "disable these events at the source, or give both servers the same value", Detail: "ON",
			Lacks: c.lacks(LacksVariable, scheduler),
		})
	case runs:
		f := c.setting(scheduler, "OFF", "events of the source also run at this replica: "+some(shared))
		f.Detail = "shared: " + strings.Join(shared, ", ")
		return when(len(shared) > 0 && !c.On("super_read_only"), f)
	case len(own) > 0:
		return Findings{
			{
				Text: "a promotion would not start its event scheduler, because events are enabled only there: " + some(
					own,
				),
				Next:   "disable them with `" + strings.Join(c.Unlogged("ALTER EVENT NAME DISABLE"), "; ") + "`",
				Detail: "own: " + strings.Join(own, ", "),
			},
		}
	case c.Variables[scheduler] == "DISABLED":
		return Findings{{
			Text:   "the events of the source would stop, because its event_scheduler is DISABLED",
			Config: []string{scheduler + " = OFF"}, Detail: "DISABLED",
		}}
	}
	return nil
}
