//! Names of version 0.1, for programs that were written with them.

/// [`is_wrong_socket_type`](crate::is_wrong_socket_type).
#[doc(hidden)]
#[deprecated(note = "renamed to `is_wrong_socket_type`")]
pub fn is_of_another_type(error: &std::io::Error) -> bool {
    crate::is_wrong_socket_type(error)
}
