// Package prepare finds out what MySQL and MariaDB servers lack for kingbus, and removes it.
//
// Package instance reads each server, and package health judges it.
// NewPlan looks at a source, its replicas and the cluster, and returns the steps that are missing.
// Plan.Apply runs them. NewRotation and NewLeave return plans that change the passwords of kingbus's
// accounts, and that reverse the preparation.
//
// The package keeps these rules:
//
//   - NewPlan changes nothing, and has all refusals that can be known beforehand.
//   - Only a rotation stores progress. After an interruption at any statement, a new plan has the rest.
//   - Commits never wait for a replica that is not there: semi-sync begins when kingbus has caught up.
//   - A replica that worked before a step works after it, also after an error or the end of the context.
//   - Only a server without tables gets a copy of the source. Only a rotation chooses a new password.
//   - The administrator's password goes only to the servers. Steps and errors show no password.
package prepare
