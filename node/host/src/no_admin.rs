//! What a build without the admin API has in its place.

/// The configuration turns the admin API on, and this build has none.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "administration is not part of this build; turn the feature admin on, or admin.socket and admin.tcp off"
)]
#[non_exhaustive]
pub struct NoAdmin;

rumormill_primitives::readable_debug!(NoAdmin);

/// Refuses a configuration that turns the admin API on.
pub(crate) fn refuse(admin: &crate::config::Admin) -> Result<(), NoAdmin> {
    if admin.is_on() { Err(NoAdmin) } else { Ok(()) }
}
