// Package past tests kingbus with servers that were not made for it. It has only tests.
//
// A trait is something from the past of a server, such as a binlog filter or a leftover channel. A case gives
// one or two traits to a source and its replica. Applications write to several databases during these steps:
//
//  1. Run `kingbus server prepare`. If it refuses, the case ends.
//  2. Switch over to the replica.
//  3. Kill the source. If no server replaces it, start it again.
//  4. Rejoin the server that is not the source, give it an errant transaction, and rebuild it.
//
// These rules hold in each case:
//
//   - check, status, server list and switch --dry-run agree with each other, and with what happens next.
//   - Each refusal, and each goal that is not reached, names a trait.
//   - After each switch, a new client logs in with the account of the applications. If that fails after a
//     failover, the status has named the account beforehand, and the advice of check repairs it.
//   - After each step, applications can write, and each replica that worked still works.
//   - Each server has each confirmed row once. A table is exempt if a claim has named its trait beforehand.
//   - No row vanishes from a server, except from an exempt table in a rebuild.
package past
