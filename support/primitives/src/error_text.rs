//! Errors as text for a reader: their sentence, followed by their causes.

use std::error::Error;

/// Implements `Debug` for errors as their sentence with its causes, since that is what Rust prints when `main`
/// returns one. Each parameter of a generic error has to implement `Debug`.
#[macro_export]
macro_rules! readable_debug {
    ($($error:ident $(<$($parameter:ident),+>)?),+ $(,)?) => {$(
        impl $(<$($parameter: ::std::fmt::Debug),+>)? ::std::fmt::Debug for $error $(<$($parameter),+>)? {
            fn fmt(&self, f: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
                f.write_str(&$crate::with_causes(self))
            }
        }
    )+};
}

/// Formats an error and its sources in one line. An error names the failed operation, and its source the reason.
pub fn with_causes(error: &dyn Error) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {}", with_causes(cause)),
        None => error.to_string(),
    }
}
