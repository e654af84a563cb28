package operate

import (
	"testing"

	"kingbus/internal/settings/password"
	"kingbus/internal/setup/prepare"
)

func TestKeepInCluster(t *testing.T) {
	for name, tc := range map[string]struct {
		all             password.Passwords
		ownFile, random bool
	}{
		"new account":     {random: true},
		"account in use":  {all: password.Passwords{Users: []string{"a"}}},
		"interrupted run": {all: password.Passwords{Rotated: map[string]password.Rotated{"a": {Current: "known"}}}},
		"named file":      {ownFile: true},
	} {
		r := preparation{newPassword: true}
		r.opts.Account = prepare.Login{User: "a", Password: "known"}
		r.keepInCluster(tc.all, tc.ownFile)
		random := r.opts.Account.Password != "known"
		if random != tc.random || random != (len(r.created) == 1) || r.newPassword != tc.ownFile {
			t.Errorf("%s: random %v, %d to store, file %v", name, random, len(r.created), r.newPassword)
		}
	}
}
