// Package cli has what the groups of commands share, so that all commands find a node, print and fail in the same
// way. It has no command of its own, and imports no group. Code that only one group needs belongs in that group.
//
// A command gets its streams and its environment from a [Process].
//
//   - To define a command that uses a node, begin with [Listing], [Changing] or [Asking]. They add the flags that
//     select the node, and give the command a [Client]. [Group] collects subcommands.
//   - To read settings instead, use [SettingFlags].
//   - To print a result, use the [Printer] of [JSONFlag], and for long work a [Progress]. Pass each text from a node
//     or a server through [Printable].
//   - To fail, return [UsageError] or [WithCode]. To succeed with a warning, call [Process.DoubtIf].
//   - If the result may be wrong, follow the rule of [Despite].
//   - To ask the operator, use [ReadSecret] or [Confirmed].
//
// archive.go, comparison.go and encryption.go have the steps and texts that commands of several groups have in common.
package cli
