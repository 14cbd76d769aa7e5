//! Why a value was not encoded or decoded.

use std::fmt;

/// Why a value was not encoded or decoded. Its text names the cause and the way out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CodecError {
    text: Box<str>,
    is_too_deep: bool,
}

impl CodecError {
    /// Whether the value nests more deeply than the [limits](crate::Codec#limits) allow.
    pub fn is_too_deep(&self) -> bool {
        self.is_too_deep
    }

    /// Shortens the text and replaces control characters, since serde quotes the input in its errors.
    #[cold]
    pub(crate) fn new(text: impl fmt::Display) -> Self {
        let printable = |char: char| if char.is_control() { ' ' } else { char };
        let text = text.to_string().chars().take(MAX_TEXT).map(printable).collect();
        Self { text, is_too_deep: false }
    }

    #[cold]
    pub(crate) fn too_deep(max_depth: u16) -> Self {
        Self::of_depth(format_args!("it nests more than {max_depth} levels deep"))
    }

    #[cold]
    pub(crate) fn too_much_stack(max_bytes: usize) -> Self {
        Self::of_depth(format_args!("its levels take more than {} KiB of stack", max_bytes >> 10))
    }

    fn of_depth(cause: fmt::Arguments<'_>) -> Self {
        let text =
            format!("{cause}; make it flatter, or raise MAX_CODEC_DEPTH (of a topic: max_depth)");
        Self { text: text.into(), is_too_deep: true }
    }

    /// Returns the error for a form that only a self-describing codec carries.
    #[cold]
    pub(crate) fn not_for_postcard(form: impl fmt::Display) -> Self {
        Self::new(format_args!("postcard cannot carry {form}; choose Codec::MessagePack"))
    }

    #[cold]
    pub(crate) fn other_type() -> Self {
        Self::new("it is of another type or codec; with postcard, a changed type needs a new name")
    }

    #[cold]
    pub(crate) fn of_postcard_encoder(error: postcard::Error) -> Self {
        match error {
            postcard::Error::SerializeSeqLengthUnknown => {
                Self::not_for_postcard("#[serde(flatten)], or a collection of unknown length")
            }
            error => Self::new(format_args!("postcard has failed: {error}")),
        }
    }

    #[cold]
    pub(crate) fn of_postcard_decoder(error: &postcard::Error) -> Self {
        match error {
            postcard::Error::WontImplement => Self::not_for_postcard(
                "a type that inspects its input, such as serde_json::Value or an enum with \
                 #[serde(tag)] or #[serde(untagged)]",
            ),
            postcard::Error::SerdeDeCustom => Self::new(
                "its type refuses it, or lacks its variant; with postcard, a changed type needs a new name",
            ),
            _ => Self::other_type(),
        }
    }
}

impl fmt::Display for CodecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for CodecError {}

impl serde::ser::Error for CodecError {
    fn custom<T: fmt::Display>(text: T) -> Self {
        Self::new(text)
    }
}

/// The characters of a text. The rest is cut off.
const MAX_TEXT: usize = 256;
