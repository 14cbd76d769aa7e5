//! What the system tells about a terminal.

#[cfg(feature = "demo")]
pub(crate) use system::has_escape_sequences;
pub(crate) use system::size;

#[cfg(unix)]
mod system {
    use std::os::fd::AsFd;

    /// Returns the columns and lines. Each is 0 if the terminal does not know it.
    pub(crate) fn size(terminal: impl AsFd) -> Option<(usize, usize)> {
        let size = rustix::termios::tcgetwinsize(terminal).ok()?;
        Some((size.ws_col.into(), size.ws_row.into()))
    }

    /// Whether escape sequences move the cursor and colour text.
    #[cfg(feature = "demo")]
    pub(crate) fn has_escape_sequences() -> bool {
        true
    }
}

#[cfg(windows)]
mod system {
    use std::os::windows::io::AsHandle;

    /// Returns the columns and lines of the window.
    pub(crate) fn size(terminal: impl AsHandle) -> Option<(usize, usize)> {
        let (columns, lines) = terminal_size::terminal_size_of(terminal)?;
        Some((columns.0.into(), lines.0.into()))
    }

    /// Whether escape sequences move the cursor and colour text. The console needs to be told to.
    #[cfg(feature = "demo")]
    pub(crate) fn has_escape_sequences() -> bool {
        anstyle_query::windows::enable_ansi_colors() == Some(true)
    }
}
