package semisync

// ChainState says what acknowledgements to the source wait for. Programs compare the texts, too, so they
// must not change.
type ChainState string

// The states.
const (
	// ChainIdle means that this node does not follow the source, or that the source has no
	// semi-sync.
	ChainIdle ChainState = "nothing to acknowledge on this node"
	// ChainWaits means that acknowledgements wait for the quorum and for replicas.
	ChainWaits ChainState = "the quorum and the replicas"
	// ChainDegraded means that replicas took too long. Acknowledgements wait for the quorum only.
	ChainDegraded ChainState = "the quorum alone, since replicas took too long: until they keep up again"
	// ChainHolds means that replicas take too long, and commits at the source wait for them.
	ChainHolds ChainState = "commits at the source hang until replicas have what waits"
)

// ChainCode is a ChainState for programs.
type ChainCode string

// The codes.
const (
	ChainCodeIdle     ChainCode = "idle"
	ChainCodeWaits    ChainCode = "waits"
	ChainCodeDegraded ChainCode = "degraded"
	ChainCodeHolds    ChainCode = "holds"
)

var chainCodes = map[ChainState]ChainCode{
	ChainIdle: ChainCodeIdle, ChainWaits: ChainCodeWaits, ChainDegraded: ChainCodeDegraded, ChainHolds: ChainCodeHolds,
}

// State is the state of semi-sync with the source. Programs compare the texts, too, so they must not
// change.
type State string

// The states.
const (
	// StateOff means that semi-sync was not negotiated.
	StateOff State = "off"
	// StateDeferred means that kingbus is not a semi-sync replica yet. The source would take the
	// position that kingbus must request as an acknowledgement of transactions that replicas lack.
	// Once the replicas have them, kingbus begins semi-sync.
	StateDeferred State = "kingbus acknowledges nothing until its replicas have all stored transactions"
	// StateUnknown means that semi-sync was negotiated, but the source was not asked for its status
	// yet.
	StateUnknown State = "not known yet"
	// StateWaiting means that commits at the source wait for kingbus.
	StateWaiting State = "the source waits for kingbus"
	// StateAsync means that the source has fallen back. It waits again once kingbus has caught up.
	StateAsync State = "the source has fallen back to asynchronous replication"
	// StateDisabled means that semi-sync is disabled at the source.
	StateDisabled State = "semi-sync is disabled at the source"
	// StateAside means that kingbus has connected without semi-sync: see RoleAside. It lasts until the
	// next connection.
	StateAside State = "kingbus leaves the acknowledgements to the source's own replicas"
)

// Code is a State for programs.
type Code string

// The codes.
const (
	CodeOff      Code = "off"
	CodeDeferred Code = "deferred"
	CodeUnknown  Code = "unknown"
	CodeWaiting  Code = "waiting"
	CodeAsync    Code = "asynchronous"
	CodeDisabled Code = "disabled"
	CodeAside    Code = "aside"
)

var codes = map[State]Code{
	StateOff: CodeOff, StateDeferred: CodeDeferred, StateUnknown: CodeUnknown, StateWaiting: CodeWaiting,
	StateAsync: CodeAsync, StateDisabled: CodeDisabled, StateAside: CodeAside,
}
