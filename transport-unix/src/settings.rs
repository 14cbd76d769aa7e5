//! Settings of Unix conns and listeners.
//!
//! There is no option `recv_buffer`, since it has no effect on Unix sockets in Linux.

use rumormill_transport_api::{
    Caps, Error, Framing, Options, Result, excerpt, option_table::Number,
};

/// Settings of a [`Unix`](crate::Unix) transport, or of one listener or dial.
///
/// Later versions may add fields, so build it from another value: `Settings { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Conns that may wait to be accepted, 1 to 65,535. Further dials are [`Busy`](Error::Busy).
    /// The kernel has a limit of its own (`net.core.somaxconn`).
    pub backlog: u32,
    /// The maximum length of a message, and how many bytes are read or gathered at a time.
    pub framing: Framing,
    /// Permissions of the socket file, as `chmod` takes them: 0o200 to 0o777. A process that may
    /// write to the file may connect, and its owner always may. Bits beyond these nine are ignored.
    pub mode: u32,
    /// Size of the kernel's send buffer in bytes. `None`: twice the default of Linux, or the default
    /// of other kernels. There is no such setting for the reader, since the kernel has no receive
    /// buffer for Unix sockets.
    pub send_buffer: Option<u32>,
}

rumormill_transport_api::option_table! {
    Settings { framing: Framing::default(), .. }

    pub(crate) const OPTIONS = [
        backlog = "1024", Number(1..=65_535), "conns that may wait to be accepted, 1 to 65535";
        ..[Framing::BUFFER, Framing::MAX_MESSAGE];
        mode = "0660", mode, "permissions of the socket file, octal; who may write may connect";
        send_buffer = "0", Options::kernel_buffer,
            "bytes that the kernel takes ahead of the peer; 0: 208KiB on Linux";
    ];
}

impl Settings {
    /// Returns these settings, overridden by `options`.
    ///
    /// # Errors
    /// [`Error::Option`] for an unknown key, or a value that is malformed or out of range.
    pub fn with(self, options: &Options) -> Result<Self> {
        if options.is_empty() {
            return Ok(self);
        }
        options.check(Self::OPTIONS)?;
        Ok(Self { framing: self.framing.with(options)?, ..self.with_rows(options)? })
    }

    pub(crate) fn caps(&self) -> Caps {
        CAPS.with_max_message(self.framing.max_message)
    }

    /// Returns the permissions of the socket file. The owner can always write to it: otherwise no
    /// process could find out whether the socket is stale.
    pub(crate) fn permissions(&self) -> u32 {
        self.mode & PERMISSIONS | OWNER_WRITE
    }
}

/// A stream that cannot leave the machine. It counts as insecure because it is not encrypted,
/// although each side knows the identity of the other.
pub(crate) const CAPS: Caps = Caps { local_only: true, ..Caps::STREAM };

fn mode(options: &Options, key: &str) -> Result<Option<u32>> {
    let Some(text) = options.get(key) else { return Ok(None) };
    let text = text.trim();
    // The prefix of octal numbers in TOML.
    let digits = text.strip_prefix("0o").unwrap_or(text);
    let is_octal = (3..=4).contains(&digits.len()) && digits.bytes().all(|b| b.is_ascii_digit());
    let mode = u32::from_str_radix(digits, 8).ok().filter(|mode| is_octal && *mode <= PERMISSIONS);
    let Some(mode) = mode else {
        let text = excerpt(text);
        let problem = format!("is '{text}', not an octal mode such as \"0660\" or 0o660");
        return Err(Error::option(key, problem));
    };
    if mode & OWNER_WRITE == 0 {
        let problem = format!(
            "is '{text}', an octal mode that keeps even the owner out; write \"0600\", or \"0660\" to \
             let the owner's group connect"
        );
        return Err(Error::option(key, problem));
    }
    Ok(Some(mode))
}

const PERMISSIONS: u32 = 0o777;
const OWNER_WRITE: u32 = 0o200;

#[cfg(test)]
mod tests {
    use std::num::NonZeroUsize;

    use super::*;

    fn with(options: &[(&str, &str)]) -> Result<Settings> {
        Settings::default().with(&options.iter().copied().collect())
    }

    #[test]
    fn options_override_settings() {
        let all = with(&[
            ("backlog", "7"),
            ("buffer", "32KiB"),
            ("max_message", "1MiB"),
            ("mode", "0600"),
            ("send_buffer", "64KiB"),
        ]);
        let expected = Settings {
            backlog: 7,
            framing: Framing { buffer: NonZeroUsize::new(32 << 10).unwrap(), max_message: 1 << 20 },
            mode: 0o600,
            send_buffer: Some(64 << 10),
        };
        assert_eq!(all.unwrap(), expected);
        assert_eq!(with(&[]).unwrap(), Settings::default());
        for (text, mode) in [("777", 0o777), ("0o660", 0o660), (" 0600 ", 0o600)] {
            assert_eq!(with(&[("mode", text)]).unwrap().mode, mode, "{text}");
        }
    }

    #[test]
    fn invalid_options_are_refused_with_a_hint() {
        for (key, value, hint) in [
            ("mod", "0660", "did you mean 'mode'?"),
            ("mode", "rw-rw----", "not an octal mode such as \"0660\""),
            ("mode", "", "not an octal mode such as \"0660\""),
            ("mode", "0o680", "not an octal mode such as \"0660\""),
            ("mode", "+660", "not an octal mode such as \"0660\""),
            ("mode", "0680", "not an octal mode such as \"0660\""),
            ("mode", "1660", "not an octal mode such as \"0660\""),
            ("mode", "6", "not an octal mode such as \"0660\""),
            ("mode", "0060", "write \"0600\", or \"0660\""),
            ("mode", "432", "write \"0600\", or \"0660\""),
            ("backlog", "0o0", "not within 1 and 65535"),
            ("backlog", "0", "not within 1 and 65535"),
            ("buffer", "1B", "not within 1024 and"),
            ("max_message", "5GiB", "not within 1 and 4294967295"),
            ("send_buffer", "3GiB", "not within 0 and 2147483647"),
        ] {
            let message = with(&[(key, value)]).unwrap_err().to_string();
            assert!(message.contains(key) && message.contains(hint), "{message}");
        }
    }
}
