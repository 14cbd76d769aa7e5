//! The headers of a message.

use std::fmt;

use bytes::Bytes;

/// The headers of a message: names with values, in order. Cheap to clone.
///
/// The broker passes them on untouched. They count for the longest message that a topic accepts.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Headers(Bytes);

/// Why a header is not valid.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HeaderError {
    /// The name is empty, or has white space, a control character or a colon.
    #[error("the name of a header is empty, or has white space, a control character or a colon")]
    Name,
    /// The value has a line break.
    #[error("the value of a header has a line break")]
    Value,
}

rumormill_primitives::readable_debug!(HeaderError);

impl Headers {
    /// Appends a header. There may be several of the same name.
    ///
    /// # Errors
    /// [`HeaderError`]. Nothing is appended.
    pub fn push(&mut self, name: &str, value: &str) -> Result<(), HeaderError> {
        let is_wrong =
            |letter: char| letter.is_whitespace() || letter.is_control() || letter == ':';
        if name.is_empty() || name.contains(is_wrong) {
            return Err(HeaderError::Name);
        }
        if value.contains(['\r', '\n']) {
            return Err(HeaderError::Value);
        }
        self.0 = [&*self.0, format!("{name}: {value}\r\n").as_bytes()].concat().into();
        Ok(())
    }

    /// Returns the first value of a name, which is compared without regard to the case of letters.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.iter().find(|(other, _)| other.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    /// Returns the names and values that are valid UTF-8.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let lines =
            self.0.split(|byte| *byte == b'\n').filter_map(|line| str::from_utf8(line).ok());
        let parts = lines.filter_map(|line| line.trim_end_matches('\r').split_once(':'));
        parts.map(|(name, value)| (name, value.trim()))
    }

    /// Returns whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the headers as they are sent: a line for each, which ends with CR LF.
    pub fn as_bytes(&self) -> &Bytes {
        &self.0
    }
}

impl From<Bytes> for Headers {
    fn from(bytes: Bytes) -> Self {
        Self(bytes)
    }
}

impl fmt::Debug for Headers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_found_by_name() {
        let mut headers = Headers::default();
        assert_eq!(headers.push("Trace", "a: b"), Ok(()));
        assert_eq!(headers.push("trace", "2"), Ok(()));
        assert_eq!(headers.push("a b", "2"), Err(HeaderError::Name));
        assert_eq!(headers.push("a", "1\r\nb: 2"), Err(HeaderError::Value));
        assert_eq!((headers.get("TRACE"), headers.get("b")), (Some("a: b"), None));
        assert_eq!(headers.iter().count(), 2);
        assert_eq!(&**headers.as_bytes(), b"Trace: a: b\r\ntrace: 2\r\n");
    }
}
