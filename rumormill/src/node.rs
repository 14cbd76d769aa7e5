//! The errors, reports and metrics of a [`Node`], and the handle with which operators control it.

#[cfg(not(feature = "admin"))]
pub use rumormill_host::node::NoAdmin;
pub use rumormill_host::node::{
    AdmissionRecords, AlreadyLeaving, CancelError, DrainReport, FailedHook, InviteError,
    JoinAttempt, KnownTicket, LastReload, Metrics, Node, NotReady, OpenInvitation, Operator,
    ReloadError, Removal, RemoveError, RemovedNode, ShutdownReport, SourceStatus, StartError,
    WeakNode,
};
