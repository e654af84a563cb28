package main

import (
	"testing"

	"github.com/spf13/cobra"
)

// TestSettingsInHook: a command in a switch-hook finds the settings of its node.
func TestSettingsInHook(t *testing.T) {
	file := writeFile(t, "kingbus.yaml", "data-dir: /data\n")
	for _, variable := range []string{"KINGBUS_FAILOVER=true", "KINGBUS_FAILOVER=false"} {
		cmd := &cobra.Command{}
		cmd.Flags().String(instanceFlag, "", "")
		cfg, err := settingFlagsOr(cmd, process{environ: []string{variable}}, file, askSettings...)()
		if err != nil || cfg.DataDir != "/data" {
			t.Errorf("with %s, the file was not read: %v", variable, err)
		}
	}
}
