package mysqlctl

import (
	"context"
	"strings"

	"kingbus/internal/mysql/instance"
)

// emergencyMark tells the next leader that the source has confirmed commits without kingbus. It is a comment
// in init_replica, where it has no effect. Setting that variable needs no binlog, and no backup blocks it.
// MariaDB forgets the mark at a restart.
const emergencyMark = "/*kingbus-emergency*/"

// markVariable returns the server's name for init_replica.
func markVariable(st instance.State) string {
	if st.Has("init_replica") {
		return "init_replica"
	}
	return "init_slave"
}

// HasEmergencyMark reports whether the server has the mark of an emergency.
func (c Conn) HasEmergencyMark(ctx context.Context) (bool, error) {
	st, err := instance.Need(ctx, c, instance.Settings)
	return ShowsEmergency(st), err
}

// ShowsEmergency reports whether the settings of a server have the mark of an emergency.
func ShowsEmergency(st instance.State) bool {
	return strings.Contains(st.Variables[markVariable(st)], emergencyMark)
}

// SetEmergencyMark adds or removes the mark. It keeps an operator's statements in the variable.
func (c Conn) SetEmergencyMark(ctx context.Context, marked bool) error {
	st, err := instance.Need(ctx, c, instance.Settings)
	name := markVariable(st)
	if err != nil || strings.Contains(st.Variables[name], emergencyMark) == marked {
		return err
	}
	set := "SET PERSIST " + name
	if c.MariaDB() {
		set = "SET GLOBAL " + name
	}
	if marked {
		return c.exec(ctx, set+" = CONCAT('"+emergencyMark+"', COALESCE(@@GLOBAL."+name+", ''))")
	}
	err = c.exec(ctx, set+" = REPLACE(@@GLOBAL."+name+", '"+emergencyMark+"', '')")
	if err == nil && !c.MariaDB() && st.Variables[name] == emergencyMark {
		err = c.exec(ctx, "RESET PERSIST IF EXISTS "+name)
	}
	return err
}

// ConfirmAlone turns semi-sync off at a source until its next start. The source confirms the waiting commits.
func (c Conn) ConfirmAlone(ctx context.Context) error {
	on, name, err := c.semiSync(ctx)
	if err != nil || !on {
		return err
	}
	return c.exec(ctx, "SET GLOBAL rpl_semi_sync_"+name+"_enabled = OFF")
}
