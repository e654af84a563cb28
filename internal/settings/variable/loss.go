package variable

import (
	"errors"

	"kingbus/internal/mysql/sql"
)

// AfterCrash is the value of kingbus_failover_accept_loss between OFF and ON.
const AfterCrash = "after-crash"

var errAcceptLoss = errors.New("it must be false, after-crash or true")

func setAcceptLoss(v *Values, text string) error {
	text = onOff(text)
	if text != "off" && text != "on" && text != AfterCrash {
		return errAcceptLoss
	}
	v.FailoverAcceptLoss, v.FailoverAfterCrash = text == "on", text == AfterCrash
	return nil
}

func getAcceptLoss(v Values) sql.Value {
	switch {
	case v.FailoverAcceptLoss:
		return sql.String("ON")
	case v.FailoverAfterCrash:
		return sql.String(AfterCrash)
	}
	return sql.String("OFF")
}

func acceptLoss() Definition {
	return Definition{
		Name: "kingbus_failover_accept_loss", Type: sql.VarString, wasBool: true,
		Setting: Setting{
			Key: "failover-accept-loss", Default: "false", Before: "switch-hook", Set: setAcceptLoss,
			Help: "whether an automatic failover may lose confirmed commits: false, after-crash (without strict " +
				"semi-sync, if a node has seen the source crash) or true (also after a shutdown that kingbus could " +
				"not read, and if the source may still run, which can leave two servers that confirm writes). " +
				"With either, a failover to a suspect replica does not wait for a crashed source",
		},
		check: func(x sql.Value) (sql.Value, error) {
			var v Values
			if err := setAcceptLoss(&v, x.Text()); err != nil {
				const text = "Variable 'kingbus_failover_accept_loss' can't be set to the value of '%.64s': %v"
				return sql.Null, sql.Errorf(1231, "42000", text, x.Text(), err)
			}
			return getAcceptLoss(v), nil
		},
		get: getAcceptLoss,
		set: func(v *Values, x sql.Value) { _ = setAcceptLoss(v, x.Text()) }, // check has accepted it
	}
}
